// The first thing that a host's sh(1) reads. It needs only POSIX utilities there.
//
// The script sends the frame kShell. Home answers with the pack (program_pack.h), or with kNoPack
// if no task lacks it. Then the script becomes the host's borrowd.
#pragma once

#include <cstdint>
#include <string>

namespace drover::borrow {

inline constexpr char kNoPack[] = "0\n\n";

/// `pack`: its name. `home_port`: the first of home's ports.
std::string bootstrap_script(const std::string& pack, std::uint16_t home_port);

}  // namespace drover::borrow

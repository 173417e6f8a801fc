// The shells whose commands are told apart, for mosstat --last and the count of mosrun --wide.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace drover {

/// `program` is a name or a path.
inline bool is_user_shell(std::string_view program) {
  constexpr std::array<std::string_view, 8> kShells = {"bash", "zsh", "fish", "sh",
                                                       "dash", "ksh", "tcsh", "csh"};
  return std::ranges::contains(kShells, program.substr(program.rfind('/') + 1));
}

}  // namespace drover

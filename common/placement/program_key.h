// The key under which all that is known of a program is kept.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string_view>

namespace drover {

/// All parts are stored, so the way in which they are computed is a format.
struct ProgramKey {
  /// `name`: as in /proc/PID/comm. `arguments`: as in /proc/PID/cmdline.
  static ProgramKey of(uid_t uid, std::string_view name, std::string_view arguments);
  static std::uint64_t program_of(uid_t uid, std::string_view name);

  /// Of the user and the name. Its record stands in for a command that is new.
  std::uint64_t program = 0;
  /// Of the first words as well, without their digits, since most commands are called sh.
  std::uint64_t command = 0;
  /// Of all arguments as they are. 0 for a command that is trusted to be short, such as a recipe.
  std::uint64_t exact = 0;
};

}  // namespace drover

// A lookup: a call that only asks about a name, or opens it for reading. Calls that ask the same,
// as stat(2) and newfstatat(2) do, are one lookup (docs/internals/protocol.md, "Look-ahead").
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "remote-syscall/table/syscall_table.h"

namespace drover {

struct Lookup {
  using Kind = Syscall::LookupKind;
  using enum Syscall::LookupKind;
  /// Longer ones are executed at home.
  static constexpr std::size_t kMostPath = 1023;

  Kind kind = kStat;
  std::uint32_t flags = 0;  ///< AT_*; of kOpen O_*, without those that are the descriptor's
  std::uint32_t mask = 0;   ///< of kStatx; the mode of kAccess
  std::string path;         ///< absolute, or from the working directory; empty for kGetCwd

  bool operator==(const Lookup&) const = default;
  /// Whether a call can be this lookup. No other may be executed.
  bool is_valid() const;
  /// Whether it is about what a symbolic link at the end of the path leads to.
  bool follows_link() const;

  struct Hash {
    std::size_t operator()(const Lookup& lookup) const;
  };
};

/// What the registers of a call say of its lookup.
struct LookupCall {
  Lookup lookup;  ///< its path is still empty
  std::optional<std::uint32_t> path_argument;
  bool from_working_directory = true;  ///< if not, only an absolute path makes it a lookup
  std::uint64_t out = 0;               ///< where the answer is written
  std::uint64_t room = 0;              ///< bytes there
  bool close_on_exec = false;

  /// Nothing if the call is no lookup, whatever its path is.
  static std::optional<LookupCall> of(int number, const CallArguments& arguments);
  /// Puts in the path. False: with that it is no lookup.
  bool complete(std::string path);
};

}  // namespace drover

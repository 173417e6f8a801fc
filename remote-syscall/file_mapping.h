// mmap(2) of a file by a process that is away (docs/internals/protocol.md, "Files that are mapped
// away"). P maps the file, so home decides rights and errors. The body maps a copy of what P's
// mapping shows, which both ends know by its number among the contents of the process.
#pragma once

#include <chrono>
#include <cstdint>

#include "common/result.h"
#include "common/wire.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// The arguments of mmap(2).
struct MappingCall {
  explicit MappingCall(const CallArguments& a)
      : address(a[0]),
        length(a[1]),
        protection(a[2]),
        flags(a[3]),
        fd(static_cast<int>(a[4])),
        offset(a[5]) {}

  bool is_shared() const;
  /// Of a program or a library.
  bool is_of_code() const;
  /// Whether it is of a file, and asks for nothing that a copy cannot do.
  bool can_be_served() const;
  /// Whether it is what sem_open(3) makes. Other memory that is shared may be used too often to
  /// stay home.
  bool is_of_semaphore() const;

  std::uint64_t address;
  std::uint64_t length;
  std::uint64_t protection;
  std::uint64_t flags;
  int fd;
  std::uint64_t offset;
};

// Bits that the reply has besides the content's number.
/// The file is settled (home/ahead/settled_files.h): the reply is no news.
inline constexpr std::int64_t kMappedSettled = std::int64_t{1} << 32;
/// P may execute what it has mapped.
inline constexpr std::int64_t kMappedMayExecute = std::int64_t{1} << 33;
/// The number is not a content's, but that of a page which stays home (table/home_pages.h).
inline constexpr std::int64_t kMappedAtHome = std::int64_t{1} << 34;

/// A private mapping of a settled file that home has just made. A loader maps the parts of a
/// library over its mapping of the whole: home would have nothing more to do for those.
struct LastMapping {
  MappingCall call;
  std::uint32_t content = 0;
  bool may_execute = false;
  std::chrono::steady_clock::time_point expiry;

  /// Whether another call is of a part of it, and P would allow that.
  bool covers(const MappingCall& other) const;
};

/// Of a file, in one mapping. The thread waits for all of it, and takes no signal meanwhile.
inline constexpr std::uint64_t kMostMappedBytes = 1 << 30;
/// At one time. Each is a mapping in P and a descriptor in the guest.
inline constexpr std::uint32_t kMostMappedContents = 2048;

/// Whether a call limits the address space or the data of a process, in which P's mappings count.
bool limits_mappings(int number, const CallArguments& arguments);

/// kAskContent.
struct ContentAsked {
  static constexpr std::uint32_t kMostSize = 128 << 10;

  std::uint32_t index = 0;
  std::uint32_t size = 0;
  std::uint64_t offset = 0;

  static Result<ContentAsked> decode(ByteView data);
};

}  // namespace drover

#include "remote-syscall/ahead/lookup.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <utility>

namespace drover {
namespace {

/// The kernel's; the C library's is 0 where it is not needed.
constexpr std::uint32_t kOpenLargeFile = 0100000;
constexpr std::uint32_t kOpenFlagsOfNoAccount = O_CLOEXEC | O_NOCTTY | kOpenLargeFile;

bool has_valid_flags(const Lookup& lookup) {
  const auto has_only = [](std::uint32_t bits, std::uint32_t known) {
    return (bits & ~known) == 0;
  };
  constexpr std::uint32_t kOfStat = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT;
  switch (lookup.kind) {
    case Lookup::kStat:
      return has_only(lookup.flags, kOfStat) && lookup.mask == 0;
    case Lookup::kStatx:
      return has_only(lookup.flags, kOfStat | AT_STATX_DONT_SYNC) &&
             has_only(lookup.mask, STATX_BASIC_STATS | STATX_BTIME | STATX_MNT_ID);
    case Lookup::kAccess:
      return has_only(lookup.flags, AT_SYMLINK_NOFOLLOW | AT_EACCESS) &&
             has_only(lookup.mask, R_OK | W_OK | X_OK);
    case Lookup::kOpen:
      return has_only(lookup.flags, O_NONBLOCK | O_DIRECTORY | O_NOFOLLOW) && lookup.mask == 0;
    case Lookup::kReadLink:
    case Lookup::kGetCwd:
      return lookup.flags == 0 && lookup.mask == 0;
  }
  return false;
}

/// `first`: which argument the path is. One before it is a directory.
LookupCall lookup_call(Lookup::Kind kind, const CallArguments& arguments, std::uint32_t first) {
  LookupCall call;
  call.lookup.kind = kind;
  call.path_argument = first;
  call.from_working_directory = first == 0 || static_cast<int>(arguments[0]) == AT_FDCWD;
  return call;
}

std::optional<LookupCall> any_lookup_call(int number, const CallArguments& a) {
  const auto low = [&](std::size_t index) { return static_cast<std::uint32_t>(a[index]); };
  LookupCall call;
  switch (number) {
    case SYS_stat:
    case SYS_lstat:
    case SYS_newfstatat: {
      const std::uint32_t first = number == SYS_newfstatat ? 1 : 0;
      call = lookup_call(Lookup::kStat, a, first);
      call.lookup.flags = first == 1 ? low(3) : number == SYS_lstat ? AT_SYMLINK_NOFOLLOW : 0;
      call.out = a[first + 1];
      call.room = sizeof(struct stat);
      return call;
    }
    case SYS_statx:
      call = lookup_call(Lookup::kStatx, a, 1);
      call.lookup.flags = low(2);
      call.lookup.mask = low(3);
      call.out = a[4];
      call.room = sizeof(struct statx);
      return call;
    case SYS_access:
    case SYS_faccessat:
    case SYS_faccessat2:
      call = lookup_call(Lookup::kAccess, a, number == SYS_access ? 0 : 1);
      call.lookup.mask = low(*call.path_argument + 1);
      call.lookup.flags = number == SYS_faccessat2 ? low(3) : 0;
      return call;
    case SYS_readlink:
    case SYS_readlinkat:
      call = lookup_call(Lookup::kReadLink, a, number == SYS_readlink ? 0 : 1);
      call.out = a[*call.path_argument + 1];
      call.room = std::max(static_cast<int>(a[*call.path_argument + 2]), 0);
      return call.room > 0 ? std::optional(call) : std::nullopt;
    case SYS_open:
    case SYS_openat:
      call = lookup_call(Lookup::kOpen, a, number == SYS_open ? 0 : 1);
      call.lookup.flags = low(*call.path_argument + 1) & ~kOpenFlagsOfNoAccount;
      call.close_on_exec = (low(*call.path_argument + 1) & O_CLOEXEC) != 0;
      return call;
    case SYS_getcwd:
      call.lookup.kind = Lookup::kGetCwd;
      call.out = a[0];
      call.room = a[1];
      return call;
    default:
      return std::nullopt;
  }
}

}  // namespace

bool Lookup::is_valid() const {
  return has_valid_flags(*this) && path.empty() == (kind == kGetCwd) && path.size() <= kMostPath &&
         path.find('\0') == std::string::npos;
}

bool Lookup::follows_link() const {
  return kind != kReadLink && (flags & (kind == kOpen ? O_NOFOLLOW : AT_SYMLINK_NOFOLLOW)) == 0;
}

std::size_t Lookup::Hash::operator()(const Lookup& lookup) const {
  return std::hash<std::string>()(lookup.path) + lookup.kind + lookup.flags;
}

std::optional<LookupCall> LookupCall::of(int number, const CallArguments& arguments) {
  std::optional<LookupCall> call = any_lookup_call(number, arguments);
  return call && has_valid_flags(call->lookup) ? call : std::nullopt;
}

bool LookupCall::complete(std::string path) {
  lookup.path = std::move(path);
  return lookup.is_valid() && (from_working_directory || lookup.path.starts_with('/'));
}

}  // namespace drover

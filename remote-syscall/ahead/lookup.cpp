#include "remote-syscall/ahead/lookup.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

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
  const Syscall& row = syscall_row(number);
  if (!row.lookup) return std::nullopt;
  LookupCall call;
  Lookup& lookup = call.lookup;
  lookup.kind = *row.lookup;
  if (has_any(row.flags, CallFlag::kNoFollow)) lookup.flags = AT_SYMLINK_NOFOLLOW;
  for (std::uint32_t i = 0; i < row.arity; ++i) {
    const Argument& argument = row.arguments[i];
    const auto value = static_cast<std::uint32_t>(arguments[i]);
    if (argument.role == ArgumentRole::kLookupFlags) lookup.flags = value;
    if (argument.role == ArgumentRole::kLookupMask) lookup.mask = value;
    if (argument.kind == ArgumentKind::kString) call.path_argument = i;
    if (argument.kind != ArgumentKind::kOut) continue;
    call.out = arguments[i];
    call.room = argument.length.bytes(arguments);
  }
  // An argument before the path is a directory.
  if (call.path_argument > 0U)
    call.from_working_directory = static_cast<int>(arguments[0]) == AT_FDCWD;
  if (lookup.kind == Lookup::kOpen) {
    call.close_on_exec = (lookup.flags & O_CLOEXEC) != 0;
    lookup.flags &= ~kOpenFlagsOfNoAccount;
  }
  if (lookup.kind == Lookup::kReadLink && call.room == 0) return std::nullopt;
  return has_valid_flags(lookup) ? std::optional(call) : std::nullopt;
}

bool LookupCall::complete(std::string path) {
  lookup.path = std::move(path);
  return lookup.is_valid() && (from_working_directory || lookup.path.starts_with('/'));
}

}  // namespace drover

#include "migrate/tasks/agent/commit.h"

#include <fcntl.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cstdio>

#include "common/clock.h"
#include "common/fault.h"
#include "migrate/tasks/agent/fact_check.h"
#include "migrate/tasks/agent/local_files.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

using wire::Effect;

bool opens_file(const Effect& effect) {
  return effect.kind() == Effect::CREATE || effect.kind() == Effect::OPEN;
}

bool creates_name(const Effect& effect) {
  return effect.kind() == Effect::CREATE || effect.kind() == Effect::MKDIR ||
         effect.kind() == Effect::SYMLINK;
}

bool has_source(const Effect& effect) {
  return effect.kind() == Effect::LINK || effect.kind() == Effect::RENAME;
}

Error overtaken_at(const wire::Fact& fact) {
  return refusal(fact.path() + ": changed by another process");
}

bool is_about_file(const Effect& effect) {
  return effect.kind() < Effect::SYNC || (effect.kind() == Effect::SYNC && effect.file() != 0);
}

bool is_changeable_path(std::string_view path) {
  return !path.empty() && is_valid_path(path) && !is_kernel_path(path);
}

std::array<timespec, 2> times_of(const Effect& effect) {
  const auto time = [](bool is_given, std::int64_t ns) {
    return is_given ? timespec{ns / 1'000'000'000, ns % 1'000'000'000} : timespec{0, UTIME_OMIT};
  };
  return {time(effect.has_accessed_ns(), effect.accessed_ns()),
          effect.is_modified_now() ? timespec{0, UTIME_NOW}
                                   : time(effect.has_modified_ns(), effect.modified_ns())};
}

/// False, with errno, if it fails.
bool apply_to_name(const Effect& effect) {
  const char *const path = effect.path().c_str(), *const other = effect.data().c_str();
  const auto set_times = [&] {
    return ::utimensat(AT_FDCWD, path, times_of(effect).data(), AT_SYMLINK_NOFOLLOW) == 0;
  };
  switch (effect.kind()) {
    case Effect::CREATE:
      return open_exactly(effect.path(), O_WRONLY | O_CREAT | O_EXCL, effect.number()).valid();
    case Effect::MKDIR:
      return ::mkdir(path, effect.number()) == 0;
    case Effect::SYMLINK:  // another process may have removed it already
      return ::symlink(other, path) == 0 && (set_times(), true);
    case Effect::LINK:
      return ::link(other, path) == 0;
    case Effect::RENAME:  // NFS takes no flags
      return ::renameat2(AT_FDCWD, other, AT_FDCWD, path, effect.number() & RENAME_NOREPLACE) ==
                 0 ||
             (errno == EINVAL && ::rename(other, path) == 0);
    case Effect::UNLINK:
      return ::unlink(path) == 0;
    case Effect::RMDIR:
      return ::rmdir(path) == 0;
    case Effect::CHMOD:
      return ::chmod(path, effect.number()) == 0;
    case Effect::SYNC:
      return ::fsync(open_exactly(effect.path(), O_RDONLY).get()) == 0;
    default:
      return set_times();
  }
}

/// Sums up what a log needs of each file system.
class RoomCheck {
 public:
  /// `path` need not exist yet. False once there is too little.
  bool take(const std::string& path, std::uint64_t bytes, std::uint64_t inodes) {
    std::string directory(directory_of(path));
    Room*& room = by_directory_[directory];
    for (; room == nullptr; directory.resize(directory_of(directory).size())) {
      const OwnedFd existing = open_exactly(directory, O_PATH);
      if (existing || directory.empty()) room = &room_of(existing.get());
    }
    return room->take(bytes, inodes);
  }
  bool take(int fd, std::uint64_t bytes) { return room_of(fd).take(bytes, 0); }

 private:
  struct Room {
    std::uint64_t bytes = UINT64_MAX, inodes = UINT64_MAX;

    bool take(std::uint64_t more_bytes, std::uint64_t more_inodes) {
      if (more_bytes > bytes || more_inodes > inodes) return false;
      bytes -= more_bytes;
      inodes -= more_inodes;
      return true;
    }
  };

  // A total of 0 means that there is no limit.
  Room& room_of(int fd) {
    struct stat status {};
    ::fstat(fd, &status);
    const auto [entry, is_new] = by_device_.try_emplace(status.st_dev);
    struct statvfs system {};
    if (is_new) ::fstatvfs(fd, &system);
    if (system.f_blocks > 0) entry->second.bytes = system.f_bavail * system.f_frsize;
    if (system.f_files > 0) entry->second.inodes = system.f_favail;
    return entry->second;
  }

  std::map<dev_t, Room> by_device_;
  std::map<std::string, Room*> by_directory_;
};

}  // namespace

Status check_log(const wire::Log& log) {
  for (const wire::Fact& fact : log.facts())
    if (!wire::Fact::Kind_IsValid(fact.kind()) || !is_valid_path(fact.path()))
      return malformed("malformed fact");
  for (const Effect& claim : log.claims())
    if (!creates_name(claim) || !is_changeable_path(claim.path()))
      return malformed("malformed claim");
  std::set<std::uint64_t> opened;
  for (const Effect& effect : log.effects()) {
    if (effect.kind() == Effect::OUTPUT) continue;
    const bool is_known = is_about_file(effect) && !opens_file(effect)
                              ? opened.contains(effect.file())
                              : is_changeable_path(effect.path());
    if (!Effect::Kind_IsValid(effect.kind()) || !is_known || effect.number() > INT64_MAX / 2 ||
        (has_source(effect) && !is_changeable_path(effect.data())) ||
        (opens_file(effect) && !opened.insert(effect.file()).second))
      return malformed("malformed effect");
  }
  return {};
}

Result<MaybeDiscard> Commit::run() {
  if (const Status formed = check_log(log_); !formed)
    return MaybeDiscard(discard_for(wire::NODE, formed.error().message()));
  for (const Effect& effect : log_.effects()) {
    if (!is_about_file(effect)) continue;
    File& file = files_[effect.file()];
    if (opens_file(effect)) file = {{}, effect.path(), effect.appends()};
    if (effect.has_modified_ns()) file.last_change = &effect;
    file.last = &effect;
  }
  for (const wire::Fact& fact : log_.facts())
    if (fact.is_changeable() && fact.is_changed()) untouched_[fact.path()] = &fact;
  if (auto discard = streams_.check(log_, outcome_)) return discard;
  if (auto discard = check_room()) return discard;
  auto result = run_under_claims();
  for (const std::string& path : claimed_)
    if (::remove(path.c_str()) < 0 && errno != ENOENT && result && !*result)
      result = errno_error(path);
  return result;
}

Result<MaybeDiscard> Commit::run_under_claims() {
  if (auto discard = claim()) return discard;
  if (auto discard = check_facts()) return discard;
  DROVER_CHECK(fault_point("agent.commit.checked"));
  // Whoever reads its last words may answer by removing its input.
  int changes = log_.effects_size();
  while (changes > 0 && log_.effects(changes - 1).kind() == Effect::OUTPUT) --changes;
  for (int i = 0; i < log_.effects_size(); ++i) {
    const Effect& effect = log_.effects(i);
    Status applied = check_not_overtaken(effect);
    if (applied) applied = apply(effect);
    if (!applied && i == 0 && !effect.path().empty()) return conflict(effect.path());
    if (!applied) return applied.error();
    if (i == changes - 1) DROVER_CHECK(check_not_overtaken());
  }
  DROVER_CHECK(streams_.consume_input(outcome_));
  DROVER_CHECK(fault_point("agent.commit.applied"));
  return MaybeDiscard();
}

MaybeDiscard Commit::claim() {
  for (const Effect& claim : log_.claims()) {
    if (!apply_to_name(claim)) return conflict(claim.path());
    claimed_.insert(claim.path());
  }
  return std::nullopt;
}

/// What would fail is to do so in the program, which may know a way out.
MaybeDiscard Commit::check_room() const {
  constexpr std::uint64_t kBlockBytes = 4096;
  RoomCheck room;
  for (const Effect& effect : log_.effects()) {
    if (effect.kind() == Effect::OUTPUT) {
      const int file = streams_.file_of(effect.file());
      if (file < 0 || room.take(file, effect.data().size())) continue;
      return discard_for(wire::SIZE, "there is no room for its output");
    }
    const std::string& path = is_about_file(effect) ? files_.at(effect.file()).path : effect.path();
    const std::uint64_t inodes = creates_name(effect) ? 1 : 0;
    const std::uint64_t bytes =
        effect.kind() == Effect::ALLOCATE ? effect.number() : effect.data().size();
    if (!room.take(path, bytes + inodes * kBlockBytes, inodes))
      return discard_for(wire::SIZE, "there is no room for " + path);
    if (effect.kind() == Effect::OPEN && ::access(path.c_str(), X_OK) == 0 &&
        !open_exactly(path, O_WRONLY))
      return discard_for(wire::FILE, errno_error(path).message());  // ETXTBSY
  }
  return std::nullopt;
}

// What the user can change comes last, to leave the least time for being overtaken.
MaybeDiscard Commit::check_facts() {
  FactCheck check(claimed_);
  for (const bool is_changeable : {false, true})
    for (const wire::Fact& fact : log_.facts())
      if (fact.is_changeable() == is_changeable && !check.holds(fact))
        stale_.push_back(fact.path());
  return stale_.empty() ? std::nullopt : conflict(std::string(stale_.front()));
}

/// A process at home that changes an input has then acted before seeing the task's effects, and the
/// task before seeing its. No order of the two may explain that.
Status Commit::check_not_overtaken() const {
  FactCheck check(claimed_);
  for (const wire::Fact& fact : log_.facts())
    if (fact.is_changeable() && !fact.is_changed() && !check.holds(fact)) return overtaken_at(fact);
  return {};
}

/// The same for a name that the task changes, at the last moment. To create one checks by itself.
Status Commit::check_not_overtaken(const Effect& next) {
  for (const std::string& path : {next.path(), has_source(next) ? next.data() : ""}) {
    const auto first = untouched_.extract(path);
    if (first && !creates_name(next) && !FactCheck(claimed_).holds(*first.mapped()))
      return overtaken_at(*first.mapped());
  }
  return {};
}

Status Commit::apply(const Effect& effect) {
  if (effect.kind() == Effect::OUTPUT) return streams_.print(effect.file(), effect.data());
  if (!is_about_file(effect)) return apply_to_name(effect) ? Status{} : errno_error(effect.path());
  File& file = files_.at(effect.file());
  if (!apply_to_file(effect, file)) return errno_error(file.path);
  if (struct stat status{}; opens_file(effect) && file.appends &&
                            ::fstat(file.fd.get(), &status) == 0 && status.st_size > 0)
    file.others_ns = in_ns(status.st_mtim);
  // Only its owner may; then it keeps the time of the commit.
  if (&effect == file.last_change && !effect.is_modified_now() &&
      effect.modified_ns() >= file.others_ns)
    ::futimens(file.fd.get(), times_of(effect).data());
  if (&effect == file.last && ::close(file.fd.release()) < 0) return errno_error(file.path);
  return {};
}

bool Commit::apply_to_file(const Effect& effect, File& file) {
  const int fd = file.fd.get();
  auto offset = static_cast<off_t>(effect.number());
  switch (effect.kind()) {
    case Effect::CREATE:
      file.fd = open_exactly(file.path, O_WRONLY | O_CREAT | (file.appends ? O_APPEND : O_EXCL),
                             effect.number());
      return file.fd.valid();
    case Effect::OPEN:
      file.fd = open_exactly(file.path, O_WRONLY | (file.appends ? O_APPEND : 0));
      return file.fd.valid();
    case Effect::TRUNCATE:
      return ::ftruncate(fd, offset) == 0;
    case Effect::ALLOCATE:
      return ::fallocate(fd, 0, 0, offset) == 0 ||
             (errno == EOPNOTSUPP && ::ftruncate(fd, offset) == 0);
    case Effect::SYNC:
      return ::fsync(fd) == 0;
    default:  // with O_APPEND the offset is ignored (pwrite(2), "BUGS")
      for (std::string_view rest = effect.data(); !rest.empty();) {
        const ssize_t size = ::pwrite(fd, rest.data(), rest.size(), offset);
        if (size < 0) return false;
        rest.remove_prefix(size);
        offset += size;
      }
      return true;
  }
}

MaybeDiscard Commit::conflict(const std::string& path) {
  stale_.push_back(path);
  return discard_for(wire::CONFLICT, path + " has changed");
}

}  // namespace drover::tasks

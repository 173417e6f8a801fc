#include "migrate/checkpoint/changes/inotify_events.h"

#include <fcntl.h>
#include <sys/fanotify.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "common/kernel_file.h"
#include "migrate/checkpoint/changes/file_handle.h"

namespace drover::checkpoint {
namespace {

constexpr std::uint32_t kInotifyChanges =
    IN_CREATE | IN_DELETE | IN_MOVE | IN_ATTRIB | IN_MODIFY | IN_CLOSE_WRITE;
static_assert((kInotifyChanges | IN_ISDIR) == (FAN_CREATE | FAN_DELETE | FAN_MOVE | FAN_ATTRIB |
                                               FAN_MODIFY | FAN_CLOSE_WRITE | FAN_ONDIR));

/// Zeros if there is none.
std::pair<dev_t, ino_t> inode_at(const std::string& path) {
  struct statx status {};
  if (::statx(AT_FDCWD, path.c_str(), AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, STATX_INO,
              &status) < 0)
    return {};
  return {makedev(status.stx_dev_major, status.stx_dev_minor), status.stx_ino};
}

}  // namespace

Result<InotifyEvents> InotifyEvents::open() {
  constexpr std::uint64_t kLeastDefaultWatches = 8192;
  InotifyEvents events;
  DROVER_TRY(events.sources_, SigioSources::open());
  events.inotify_.reset(::inotify_init1(IN_CLOEXEC));
  const f_owner_ex owner{F_OWNER_TID, ::gettid()};
  if (!events.inotify_ || ::fcntl(events.inotify_.get(), F_SETOWN_EX, &owner) < 0 ||
      ::fcntl(events.inotify_.get(), F_SETFL, O_NONBLOCK | O_ASYNC) < 0)
    return errno_error("inotify");
  events.most_watches_ =
      read_kernel_number("/proc/sys/fs/inotify/max_user_watches").value_or(kLeastDefaultWatches) /
      2;
  return events;
}

// Without IN_MASK_ADD, a watch that exists would be without a mask for a moment.
bool InotifyEvents::watch(const std::string& path) {
  const Inode inode = inode_at(path);
  if (directories_.size() >= most_watches_ && !watches_.contains(inode)) return false;
  const int watch = ::inotify_add_watch(
      inotify_.get(), path.c_str(),
      kInotifyChanges | IN_ONLYDIR | IN_DONT_FOLLOW | IN_EXCL_UNLINK | IN_MASK_ADD);
  if (watch < 0) return false;
  directories_[watch] = {path, inode, handle_of(path)};
  watches_[inode] = watch;
  return true;
}

bool InotifyEvents::knows_by_other_name(const std::string& path) const {
  const auto watch = watches_.find(inode_at(path));
  if (watch == watches_.end() || !directories_.contains(watch->second)) return false;
  const std::string& known = directories_.at(watch->second).path;
  return known != path && inode_at(known) == watch->first;
}

// An event is queued before its signal, so sources are read first.
std::vector<InotifyEvents::Event> InotifyEvents::take(bool& lost) {
  bool has_overflowed = false;
  auto sources = sources_.take(has_overflowed);
  read_queue(has_overflowed);
  std::vector<Event> events;
  if (!stays_in_step(sources.size(), has_overflowed)) {
    lost = true;
    return events;
  }
  undo_overtaking(sources);
  std::set<std::tuple<pid_t, int, std::uint32_t, std::string>> given;
  std::map<int, bool> has_name;
  for (std::size_t nth = 0; nth < sources.size(); ++nth, queued_.pop_front()) {
    const auto& [watch, mask, name] = queued_.front();
    if ((mask & IN_IGNORED) != 0) forget(watch);
    if (name.empty() || !directories_.contains(watch)) continue;
    const Directory& directory = directories_.at(watch);
    if (!has_name.contains(watch)) has_name[watch] = inode_at(directory.path) == directory.inode;
    const bool is_of_write = mask == IN_CREATE || (mask & (IN_MODIFY | IN_CLOSE_WRITE)) != 0;
    for (const pid_t pid : is_of_write ? std::set{sources[nth].pid} : authors(sources, nth))
      if (given.emplace(pid, watch, mask, name).second)
        events.push_back(
            {pid, has_name[watch] ? directory.path : "", name, mask, directory.handle});
  }
  if (!sources.empty()) last_source_ = sources.back();
  return events;
}

// The kernel leaves out an event that equals the last one in the queue, whoever has made it. So who
// closes a file just after a write to it counts as a writer.
void InotifyEvents::read_queue(bool& lost) {
  constexpr std::size_t kMostQueued = 1 << 16;
  std::array<char, 8192> buffer;
  while (queued_.size() < kMostQueued) {
    const ssize_t got = ::read(inotify_.get(), buffer.data(), buffer.size());
    if (got <= 0) return;
    std::string_view rest(buffer.data(), static_cast<std::size_t>(got));
    for (inotify_event event{}; !rest.empty(); rest.remove_prefix(sizeof event + event.len)) {
      std::memcpy(&event, rest.data(), sizeof event);
      if ((event.mask & IN_Q_OVERFLOW) != 0) lost = true;
      Queued next{event.wd, event.mask, event.len == 0 ? "" : rest.data() + sizeof event};
      queued_.push_back(next);
      if (next.mask == IN_CLOSE_WRITE && last_.mask == IN_MODIFY && next.watch == last_.watch &&
          next.name == last_.name)
        queued_.back().mask |= IN_MODIFY;
      last_ = std::move(next);
    }
  }
}

/// After a loss on either side, as on a CPU that has come online, the two are counted anew from a
/// moment in which nothing happens.
bool InotifyEvents::stays_in_step(std::size_t sources, bool has_overflowed) {
  constexpr std::chrono::seconds kSourcePatience{2};
  const auto now = std::chrono::steady_clock::now();
  if (sources >= awaited_) awaited_since_ = now;
  if (has_overflowed || sources > queued_.size() || now - awaited_since_ > kSourcePatience)
    is_in_step_ = false;
  if (is_in_step_) {
    awaited_ = queued_.size() - sources;
    return true;
  }
  is_in_step_ = sources == 0 && queued_.empty();
  queued_.clear();
  awaited_ = 0;
  return false;
}

// One that was interrupted between its event and its signal may be overtaken by many.
void InotifyEvents::undo_overtaking(std::span<SigioSources::Source> sources) {
  constexpr std::size_t kMostOvertakers = 64, kMostAuthors = 10'000;
  if (last_authors_.size() > kMostAuthors) last_authors_.clear();
  const auto last_author = [this](std::size_t nth) -> pid_t& {
    return last_authors_[{queued_[nth].watch, queued_[nth].name}];
  };
  for (std::size_t nth = 0; nth < sources.size(); ++nth) {
    pid_t& expected = last_author(nth);
    const std::size_t end = expected == 0 ? 0 : std::min(sources.size(), nth + kMostOvertakers);
    for (std::size_t later = nth + 1; later < end && sources[nth].pid != expected; ++later)
      if (sources[later].pid == expected && last_author(later) == sources[nth].pid)
        std::swap(sources[nth].pid, sources[later].pid);
    // After a close, anybody may be next.
    expected = queued_[nth].mask == IN_MODIFY ? sources[nth].pid : 0;
  }
}

std::set<pid_t> InotifyEvents::authors(std::span<const SigioSources::Source> sources,
                                       std::size_t nth) const {
  const auto is_near = [&](const SigioSources::Source& other) {
    return std::abs(other.when_ns - sources[nth].when_ns) <= kSimultaneousNs;
  };
  std::set<pid_t> pids;
  if (is_near(last_source_)) pids.insert(last_source_.pid);
  std::size_t first = nth;
  while (first > 0 && is_near(sources[first - 1])) --first;
  for (; first < sources.size() && is_near(sources[first]); ++first)
    pids.insert(sources[first].pid);
  return pids;
}

void InotifyEvents::forget(int watch) {
  const auto gone = directories_.extract(watch);
  if (!gone) return;
  // A new directory may have its inode number by now.
  const auto known = watches_.find(gone.mapped().inode);
  if (known != watches_.end() && known->second == watch) watches_.erase(known);
}

}  // namespace drover::checkpoint

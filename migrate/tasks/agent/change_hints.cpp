#include "migrate/tasks/agent/change_hints.h"

#include <sys/inotify.h>

#include "common/kernel_file.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

constexpr std::uint32_t kEntryEvents = IN_CREATE | IN_DELETE | IN_MOVE;

}  // namespace

ChangeHints::ChangeHints()
    : events_(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC)),
      most_watches_(read_kernel_number("/proc/sys/fs/inotify/max_user_watches").value_or(0) / 4) {}

bool ChangeHints::watch_name(Node node, const std::string& path) {
  const std::lock_guard lock(mutex_);
  Told& told = told_[node];
  if (told.names.size() >= kMostNames) told.forget_all();
  told.names.insert(path);
  return watch(std::string(directory_of(path)));
}

bool ChangeHints::watch_directory(const std::string& path) {
  const std::lock_guard lock(mutex_);
  return watch(path);
}

bool ChangeHints::watch_new_names(Node node, const std::string& directory) {
  const std::lock_guard lock(mutex_);
  Told& told = told_[node];
  if (told.directories.size() >= kMostNames || !watch(directory)) return false;
  told.directories.insert(directory + "/");
  return true;
}

bool ChangeHints::knows_name(Node node, const std::string& path) {
  const std::lock_guard lock(mutex_);
  return told_[node].names.contains(path);
}

bool ChangeHints::knows_names(Node node, const std::string& directory) {
  const std::lock_guard lock(mutex_);
  return told_[node].directories.contains(directory + "/");
}

void ChangeHints::add_stale(const std::string& path) {
  const std::lock_guard lock(mutex_);
  for (auto& [node, told] : told_) told.add_stale(path);
}

std::optional<wire::Stale> ChangeHints::take(Node node) {
  const std::lock_guard lock(mutex_);
  read_events();
  Told& told = told_[node];
  if (!told.has_news()) return std::nullopt;
  told.stale_bytes = 0;
  return std::exchange(told.stale, {});
}

void ChangeHints::remove(Node node) {
  const std::lock_guard lock(mutex_);
  told_.erase(node);
  if (told_.empty()) note_new_tree("");
}

void ChangeHints::Told::add_stale(const std::string& path) {
  stale.add_paths(path);
  stale_bytes += path.size() + 1;
  if (stale_bytes > kMostStaleBytes) forget_all();
}

bool ChangeHints::Told::has_news() const {
  return !stale.paths().empty() || stale.all() || !stale.busy_directories().empty();
}

void ChangeHints::Told::forget_all() {
  *this = {};
  stale.set_all(true);
}

// Every write to a terminal or to /dev/null would be an event.
bool ChangeHints::watch(const std::string& directory) {
  const std::string key = directory + "/";
  if (watches_.contains(key)) return true;
  if (watches_.size() >= most_watches_) return false;
  const std::uint32_t wanted = kEntryEvents | IN_ATTRIB | IN_ONLYDIR | IN_EXCL_UNLINK |
                               IN_MASK_CREATE | (directory == "/dev" ? 0 : IN_MODIFY);
  const int watch = ::inotify_add_watch(events_.get(), key.c_str(), wanted);
  if (watch < 0) return false;
  watches_[key] = watch;
  directories_[watch] = directory;
  return true;
}

void ChangeHints::read_events() {
  constexpr int kMostReads = 64;  // more than the kernel's queue holds by default
  alignas(inotify_event) std::array<char, 16 << 10> bytes;
  for (int reads = 0; reads < kMostReads; ++reads) {
    const ssize_t size = ::read(events_.get(), bytes.data(), bytes.size());
    if (size <= 0) return;
    for (ssize_t at = 0; at < size;) {
      const auto& event = *reinterpret_cast<const inotify_event*>(&bytes[at]);
      at += sizeof event + event.len;
      if ((event.mask & IN_Q_OVERFLOW) != 0) note_new_tree("");
      const auto watched = directories_.find(event.wd);
      if (watched == directories_.end()) continue;
      const std::string path =
          watched->second + (event.len > 0 ? "/" + std::string(event.name) : "");
      if ((event.mask & (IN_CREATE | IN_MOVED_TO)) != 0) note_new_name(watched->second, path);
      note_change(path);
      if ((event.mask & kEntryEvents) != 0) note_change(watched->second);
      if ((event.mask & (kEntryEvents | IN_IGNORED)) != 0) note_new_tree(path);
    }
  }
}

void ChangeHints::note_change(const std::string& path) {
  for (auto& [node, told] : told_)
    if (told.names.erase(path) > 0) told.add_stale(path);
}

/// A directory such as /tmp may get names faster than they are worth telling.
void ChangeHints::note_new_name(const std::string& directory, const std::string& path) {
  for (auto& [node, told] : told_) {
    const auto known = told.directories.find(directory + "/");
    if (known == told.directories.end() || told.names.contains(path)) continue;
    told.add_stale(path);
    if (told.stale_bytes < kMostStaleBytes / 4) continue;
    told.stale.add_busy_directories(directory);
    told.stale_bytes += directory.size() + 1;
    told.directories.erase(known);
  }
}

/// If that was a watched directory, the paths below it now lead elsewhere.
void ChangeHints::note_new_tree(const std::string& path) {
  const std::string prefix = path + "/";
  const std::size_t before = watches_.size();
  for (auto at = watches_.lower_bound(prefix);
       at != watches_.end() && at->first.starts_with(prefix); at = watches_.erase(at)) {
    ::inotify_rm_watch(events_.get(), at->second);
    directories_.erase(at->second);
  }
  if (watches_.size() == before) return;
  for (auto& [node, told] : told_) {
    erase_with_prefix(told.directories, prefix);
    erase_with_prefix(told.names, prefix);
    told.add_stale(prefix);
  }
}

}  // namespace drover::tasks

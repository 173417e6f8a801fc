#include "migrate/checkpoint/changes/file_events.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/magic.h>
#include <mntent.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <thread>

#include "common/clock.h"
#include "common/file_systems.h"
#include "migrate/checkpoint/changes/file_handle.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/rights/capabilities.h"

namespace drover::checkpoint {
namespace {

constexpr std::uint64_t kNameEvents = FAN_CREATE | FAN_DELETE | FAN_MOVE | FAN_ATTRIB | FAN_ONDIR;
constexpr std::uint64_t kWriteEvents = FAN_MODIFY | FAN_CLOSE_WRITE;
constexpr char kOwnMounts[] = "/proc/self/mounts";
/// Nobody keeps data in these; to look at the first would mount something.
constexpr std::array<std::string_view, 17> kUnwatchedTypes = {
    "autofs",  "proc",        "sysfs",    "devtmpfs", "devpts",     "cgroup",
    "cgroup2", "mqueue",      "debugfs",  "tracefs",  "securityfs", "bpf",
    "pstore",  "binfmt_misc", "configfs", "efivarfs", "nsfs"};

OwnedFd open_fanotify(unsigned flags) {
  const RaisedCapability admin(CAP_SYS_ADMIN);
  return OwnedFd(::fanotify_init(FAN_CLOEXEC | FAN_NONBLOCK | FAN_UNLIMITED_MARKS | flags,
                                 O_RDONLY | O_NONBLOCK | O_CLOEXEC));
}

/// With the handles of the files themselves, the kernel merges no events of two files that have
/// had one name: in a merged event the creation came first.
OwnedFd open_fanotify_for_names() { return open_fanotify(FAN_REPORT_DFID_NAME_TARGET); }

OwnedFd open_watched(const std::string& path) {
  return OwnedFd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

bool is_below_unreadable(std::string path) {
  while (path != "/" && open_watched(path)) path = parent_path(path);
  return path != "/";
}

bool mark_file_system(const OwnedFd& group, std::uint64_t events, const OwnedFd& directory) {
  const RaisedCapability admin(CAP_SYS_ADMIN);
  return ::fanotify_mark(group.get(), FAN_MARK_ADD | FAN_MARK_FILESYSTEM, events, directory.get(),
                         nullptr) == 0;
}

/// Ready when the file system has answered. A future of std::async could not be abandoned.
std::future<void> probe_mount(const std::string& path) {
  std::packaged_task<void()> probe([path] {
    struct statfs system {};
    ::fstatfs(open_watched(path).get(), &system);
  });
  std::future<void> answered = probe.get_future();
  std::thread(std::move(probe)).detach();
  return answered;
}

std::string path_of_open(const OwnedFd& file) {
  return link_target("/proc/self/fd/" + std::to_string(file.get()));
}

/// Reads at least all that was queued before. An error is that of one event, whose file could not
/// be opened for us.
template <class Take>
void read_fanotify(const OwnedFd& group, FileEvents::Batch& batch, const Take& take) {
  constexpr int kTwiceTheQueue = 2 * 16384;
  std::array<char, 8192> buffer;
  for (int count = 0; count < kTwiceTheQueue; ++count) {
    const ssize_t got = ::read(group.get(), buffer.data(), buffer.size());
    if (got < 0 && errno == EAGAIN) return;
    if (got < 0 && (errno == EMFILE || errno == ENFILE || errno == ENOMEM)) batch.lost = true;
    std::string_view rest(buffer.data(), static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
    for (fanotify_event_metadata event{}; !rest.empty(); rest.remove_prefix(event.event_len)) {
      std::memcpy(&event, rest.data(), sizeof event);
      ++count;
      if ((event.mask & FAN_Q_OVERFLOW) != 0)
        batch.lost = true;
      else
        take(event, rest.substr(event.metadata_len, event.event_len - event.metadata_len));
    }
  }
}

Change::Kind kind_of_events(std::uint64_t mask) {
  if ((mask & FAN_CREATE) != 0) return Change::CREATED;
  if ((mask & FAN_MOVED_TO) != 0) return Change::ARRIVED;
  if ((mask & (FAN_DELETE | FAN_MOVED_FROM)) != 0) return Change::REMOVED;
  return (mask & FAN_MODIFY) != 0 ? Change::WRITTEN : Change::TOUCHED;
}

}  // namespace

Result<FileEvents> FileEvents::open() {
  FileEvents events;
  events.whole_ = open_fanotify_for_names();
  if (!events.whole_) return errno_error("fanotify_init");
  events.writes_ = open_fanotify(0);
  if (!events.writes_) return errno_error("fanotify_init");
  events.mount_table_.reset(::open(kOwnMounts, O_RDONLY | O_CLOEXEC));
  events.probe_mounts();
  return events;
}

bool FileEvents::watch_directory(const std::string& path, Origin origin) {
  const OwnedFd directory = open_watched(path);
  struct stat status {};
  if (!directory || ::fstat(directory.get(), &status) < 0) return false;
  const dev_t device = status.st_dev;
  // The user may have no right to read its mount point.
  if (!mount_points_.contains(device) && !marked_.contains(device)) watch_mount(path);
  if (directories_.size() >= prune_at_) {
    std::erase_if(directories_,
                  [](const auto& one) { return handle_of(one.second.path) != one.first.second; });
    searched_.clear();
    prune_at_ = directories_.size() + kMostSearched;
  }
  const DirectoryId id{device, handle_of(path)};
  const bool is_known = !id.second.empty() && directories_.size() < kMostDirectories;
  const bool is_whole = mount_points_.contains(device);
  // Before the mark: another machine may replace the directory at any time.
  const std::uint64_t key = is_whole ? 0 : directory_key(path);
  if (!is_whole && !mark_directory(directory, device, is_known) && !watch_by_inotify(path))
    return false;
  KnownDirectory known{path, origin == Origin::kMade ? 0 : now_ns(CLOCK_REALTIME)};
  if (is_known) {
    if (const auto before = directories_.find(id); before != directories_.end())
      known.watched_ns = std::min(known.watched_ns, before->second.watched_ns);
    directories_[id] = known;
    found_[id] = path;
  }
  if (is_whole) return true;
  if (origin == Origin::kFound)
    watched_.add(path, key);
  else
    watched_.add_named(path, key, known.watched_ns);
  return true;
}

void FileEvents::watch_around(const std::string& path) {
  std::size_t left = kMostSearched;
  struct stat status {};
  std::string highest;
  for (std::string top = path; top != "/" && ::stat(top.c_str(), &status) == 0 &&
                               status.st_uid == ::geteuid() && marked_.contains(status.st_dev);
       top = parent_path(top)) {
    if (searched_.emplace(status.st_dev, top + handle_of(top)).second)
      watch_tree(top, left, Origin::kFound);
    highest = top;
  }
  // The search from its mount point may not get there.
  if (left == 0 || (!highest.empty() && is_below_unreadable(highest))) search_later(highest);
}

// Writes are read first and given last, so that none comes before the creation of its file.
FileEvents::Batch FileEvents::take() {
  if (pollfd changed{mount_table_.get(), POLLPRI, 0}; ::poll(&changed, 1, 0) > 0) probe_mounts();
  std::erase_if(probes_, [this](const auto& probe) {
    if (probe.second.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return false;
    if (!watch_mount(probe.first)) search_later(probe.first);
    return true;
  });
  // One that has two names, by a bind mount, keeps the one that a job knows.
  searches_.take_turn([this](const std::string& path, bool is_users) {
    if (!is_marked_by_other_name(path)) return watch_found(path, is_users, Origin::kFound);
    watched_.add(path, directory_key(path));
    return true;
  });
  found_.clear();
  readable_.clear();
  made_.clear();
  is_made_one_moving_ = false;
  Batch batch;
  read_fanotify(writes_, batch, [&](const auto& event, auto) { add_write(event, batch); });
  const auto writes = std::ssize(batch.events);
  read_fanotify(whole_, batch,
                [&](const auto& event, auto info) { add_named(event, info, 0, batch); });
  for (const auto& group : marked_)
    if (group.second)
      read_fanotify(group.second, batch, [&](const auto& event, auto info) {
        add_named(event, info, group.first, batch);
      });
  if (inotify_)
    for (const InotifyEvents::Event& event : inotify_->take(batch.lost))
      add_change(event, /*is_whole=*/false, batch);
  std::rotate(batch.events.begin(), batch.events.begin() + writes, batch.events.end());
  return batch;
}

// Another user's FUSE server could hold us for ever.
void FileEvents::probe_mounts() {
  FILE* const table = ::setmntent(kOwnMounts, "re");
  if (table == nullptr) return;
  std::vector<const std::future<void>*> started;
  while (const mntent* const mount = ::getmntent(table)) {
    const std::string_view type = mount->mnt_type;
    if (::hasmntopt(mount, MNTOPT_RW) != nullptr && !type.starts_with("fuse") &&
        std::ranges::find(kUnwatchedTypes, type) == kUnwatchedTypes.end() &&
        !probes_.contains(mount->mnt_dir))
      started.push_back(&(probes_[mount->mnt_dir] = probe_mount(mount->mnt_dir)));
  }
  ::endmntent(table);
  const auto deadline = std::chrono::steady_clock::now() + kMountPatience;
  for (const auto* const probe : started) probe->wait_until(deadline);
}

/// Whether it is watched as a whole.
bool FileEvents::watch_mount(const std::string& path) {
  const OwnedFd directory = open_watched(path);
  struct stat status {};
  struct statfs system {};
  if (!directory || ::fstat(directory.get(), &status) < 0 ||
      ::fstatfs(directory.get(), &system) < 0)
    return false;
  const bool may_find = (Capabilities::own().permitted & capability_bit(CAP_DAC_READ_SEARCH)) != 0;
  if (!may_find || !mark_file_system(whole_, kNameEvents | kWriteEvents, directory)) {
    mount_points_.erase(status.st_dev);
    if (system.f_type != NFS_SUPER_MAGIC) mark_file_system(writes_, kWriteEvents, directory);
    return false;
  }
  devices_[{reinterpret_cast<const char*>(&system.f_fsid), sizeof system.f_fsid}] = status.st_dev;
  std::vector<std::string>& points = mount_points_[status.st_dev];
  if (std::ranges::find(points, path) == points.end()) points.push_back(path);
  return true;
}

/// `is_known`: its handle, by which the events name it, will be in directories_.
bool FileEvents::mark_directory(const OwnedFd& directory, dev_t device, bool is_known) {
  OwnedFd& group = marked_[device];
  if (!group) group = open_fanotify_for_names();
  return is_known &&
         ::fanotify_mark(group.get(), FAN_MARK_ADD, kNameEvents | kWriteEvents | FAN_EVENT_ON_CHILD,
                         directory.get(), nullptr) == 0;
}

bool FileEvents::watch_by_inotify(const std::string& path) {
  if (!std::exchange(has_tried_inotify_, true))
    if (auto opened = InotifyEvents::open()) inotify_ = *std::move(opened);
  return inotify_ && inotify_->watch(path);
}

void FileEvents::search_later(const std::string& top) {
  const OwnedFd directory = open_watched(top);
  struct stat status {};
  struct statfs system {};
  if (directory && ::fstat(directory.get(), &status) == 0 &&
      ::fstatfs(directory.get(), &system) == 0)
    searches_.add(top, status.st_dev, file_systems::is_shared(system.f_type));
}

void FileEvents::watch_tree(const std::string& top, std::size_t& left, Origin origin) {
  DirectorySearch search(top, left);
  const DirectorySearch::Visit visit = [&](const std::string& path, bool is_users) {
    return watch_found(path, is_users, origin);
  };
  while (search.step(visit)) {
  }
  if (origin != Origin::kFound && search.is_cut_short()) searches_.note_gap(top);
  left = search.entries_left();
}

// Those of others are marked for what is made in them for the user, but must leave room.
bool FileEvents::watch_found(const std::string& path, bool is_users, Origin origin) {
  const bool is_half_full =
      directories_.size() >= kMostDirectories / 2 || (inotify_ && inotify_->is_half_full());
  if ((is_users || !is_half_full) && watch_directory(path, origin)) return true;
  if (!open_watched(path)) return false;
  searches_.note_gap(path);
  if (is_users) searches_.note_left_out(path);
  return !is_users;
}

bool FileEvents::is_marked_by_other_name(const std::string& path) const {
  if (inotify_ && inotify_->knows_by_other_name(path)) return true;
  struct stat status {};
  if (::lstat(path.c_str(), &status) < 0) return false;
  const auto known = directories_.find({status.st_dev, handle_of(path)});
  return known != directories_.end() && known->second.path != path &&
         handle_of(known->second.path) == known->first.second;
}

// The descriptor may be of any user's file, and is used for nothing but its name.
void FileEvents::add_write(const fanotify_event_metadata& event, Batch& batch) {
  const OwnedFd file(event.fd);
  std::string path = path_of_open(file);
  if (path.ends_with(" (deleted)") && ::faccessat(AT_FDCWD, path.c_str(), F_OK, AT_EACCESS) < 0)
    return;
  if (path.starts_with('/') && may_name(parent_path(path)))
    batch.events.push_back({event.pid, std::move(path), kind_of_events(event.mask)});
}

/// `device`: 0 if the event says which.
void FileEvents::add_named(const fanotify_event_metadata& event, std::string_view info,
                           dev_t device, Batch& batch) {
  fanotify_event_info_header header{};
  for (;; info.remove_prefix(header.len)) {
    if (info.empty()) return;
    std::memcpy(&header, info.data(), sizeof header);
    if (header.info_type == FAN_EVENT_INFO_TYPE_DFID_NAME) break;
  }
  const bool is_whole = device == 0;
  const auto known = devices_.find(info.substr(sizeof header, sizeof(fsid_t)));
  if (is_whole && known != devices_.end()) device = known->second;
  info.remove_prefix(sizeof header + sizeof(fsid_t));
  std::uint32_t handle_bytes = 0;
  std::memcpy(&handle_bytes, info.data(), sizeof handle_bytes);
  const std::string handle(info.substr(0, sizeof(file_handle) + handle_bytes));
  const std::string_view name = info.data() + handle.size();
  const auto [directory, is_new] = found_.try_emplace({device, handle});
  if (is_new) directory->second = find_directory(device, handle);
  // In a file system that is watched as a whole, a directory without a name has been removed.
  if (!directory->second.empty() || !is_whole)
    add_change({event.pid, directory->second, std::string(name),
                static_cast<std::uint32_t>(event.mask), handle},
               is_whole, batch);
}

void FileEvents::add_change(const InotifyEvents::Event& event, bool is_whole, Batch& batch) {
  const Change::Kind kind = kind_of_events(event.mask);
  const bool is_directory = (event.mask & FAN_ONDIR) != 0;
  if (is_directory && kind < Change::CREATED) return;
  if (event.directory.empty()) return batch.events.push_back({event.pid, "", kind, event.handle});
  if (!may_name(event.directory)) return;
  batch.events.push_back({event.pid, child_path(event.directory, event.name), kind, event.handle});
  if (is_directory && !is_whole) follow_directory(batch.events.back().path, event.mask);
}

// Programs fill a new directory and rename it sooner than we can mark it. It is new all the same.
void FileEvents::follow_directory(const std::string& path, std::uint32_t mask) {
  const Change::Kind kind = kind_of_events(mask);
  const bool is_made = kind == Change::CREATED || is_made_one_moving_;
  if (kind == Change::CREATED) made_.insert(path);
  if ((mask & FAN_MOVED_FROM) != 0) is_made_one_moving_ = made_.contains(path);
  watched_.remove(path);
  if (std::size_t left = kMostSearched; kind != Change::REMOVED)
    watch_tree(path, left, is_made ? Origin::kMade : Origin::kRenamed);
}

// A mount point is opened each time: a descriptor would keep it from being unmounted.
std::string FileEvents::find_directory(dev_t device, const std::string& handle) const {
  const auto known = directories_.find({device, handle});
  if (known != directories_.end() && handle_of(known->second.path) == handle)
    return known->second.path;
  const auto points = mount_points_.find(device);
  if (points == mount_points_.end()) return "";
  HandleSpace space;
  handle.copy(space.bytes.data(), space.bytes.size());
  for (const std::string& point : points->second) {
    const OwnedFd mount = open_watched(point);
    OwnedFd directory;
    if (const RaisedCapability search(CAP_DAC_READ_SEARCH); mount)
      directory.reset(
          ::open_by_handle_at(mount.get(), space.get(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (std::string path = path_of_open(directory); handle_of(path) == handle) return path;
  }
  return "";
}

bool FileEvents::may_name(const std::string& directory) {
  const auto [known, is_new] = readable_.try_emplace(directory);
  if (is_new) known->second = ::faccessat(AT_FDCWD, directory.c_str(), R_OK, AT_EACCESS) == 0;
  return known->second;
}

}  // namespace drover::checkpoint

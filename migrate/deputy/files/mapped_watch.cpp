#include "migrate/deputy/files/mapped_watch.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/privileges.h"
#include "common/reason.h"
#include "migrate/image/capture.h"
#include "migrate/image/mapped_file.h"
#include "remote-syscall/home/files/cached_status.h"

namespace drover {
namespace {

/// A process whose files are opened so often that the searches take more is better off at home.
constexpr std::chrono::seconds kSearchTimeToBegin{1};
constexpr int kSearchShareOneIn = 10;
/// IN_OPEN is raised before the descriptor shows in /proc (do_sys_openat2() in fs/open.c).
constexpr std::chrono::milliseconds kSecondSearchAfter{100};
/// Each worker of a pool opens the same input, for which the deputies of all others would search.
/// After so many searches in vain, one that no news waits for is made only now and then.
constexpr int kPromptSearches = 4;
constexpr std::chrono::seconds kRoutineSearchPeriod{1};
constexpr std::chrono::seconds kRoutineCodePeriod{1};
/// For the writers that neither /proc nor inotify shows (file_writers.h).
constexpr std::chrono::seconds kRoutineUnopenedCodePeriod{10};

std::optional<struct statx> look_at_handle(const OwnedFd& handle, unsigned what) {
  struct statx seen {};
  if (!read_cached_status(handle.get(), "", what, seen)) return std::nullopt;
  return seen;
}

FileNumbers numbers_in(const struct statx& seen) {
  return {makedev(seen.stx_dev_major, seen.stx_dev_minor), seen.stx_ino};
}

std::chrono::nanoseconds since_epoch(const statx_timestamp& time) {
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

std::chrono::nanoseconds time_since_change(const struct statx& seen) {
  return std::chrono::nanoseconds(now_ns(CLOCK_REALTIME)) - since_epoch(seen.stx_ctime);
}

/// Whether a change at that time of the wall clock would give it another ctime. A tick has at most
/// 10 ms, but an old file system counts only seconds.
bool shows_change_at(const struct statx& seen, std::int64_t time_ns) {
  const std::chrono::milliseconds tick(seen.stx_ctime.tv_nsec != 0 ? 20 : 2000);
  return std::chrono::nanoseconds(time_ns) - since_epoch(seen.stx_ctime) > tick;
}

FilePart part_of(const struct statx& seen, std::uint64_t offset, std::uint64_t length) {
  const FileNumbers numbers = numbers_in(seen);
  return {numbers.device,
          numbers.inode,
          static_cast<std::int64_t>(seen.stx_size),
          since_epoch(seen.stx_ctime).count(),
          offset,
          length};
}

/// A part that no file has. Among the known digests it tells other deputies that the file had no
/// writer in this state, and that its times will show a later one.
FilePart no_writer_mark(const struct statx& seen) { return part_of(seen, UINT64_MAX, 1); }

/// Takes up that it has lost a name, as a library does that is upgraded.
bool is_unchanged(const OwnedFd& handle, struct statx& seen) {
  const auto now = look_at_handle(handle, STATX_BASIC_STATS);
  if (!now || now->stx_size != seen.stx_size ||
      since_epoch(now->stx_mtime) != since_epoch(seen.stx_mtime)) {
    return false;
  }
  if (now->stx_nlink < seen.stx_nlink) {
    seen.stx_nlink = now->stx_nlink;
    seen.stx_ctime = now->stx_ctime;
  }
  return since_epoch(now->stx_ctime) == since_epoch(seen.stx_ctime);
}

std::string own_link_to(const OwnedFd& file) { return fmt::format("/proc/self/fd/{}", file.get()); }

bool is_copied_from_file(const MemoryArea& area) {
  return area.file_backed() && !area.special() && !area.stays_home && !is_written_back(area);
}

FileNumbers numbers_in_maps(const MemoryArea& area) { return {area.device, area.inode}; }

/// The soft limit is raised as far as it takes, and leaves the deputy what it had for other work.
void make_room_for_handle() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= limit.rlim_max) return;
  ++limit.rlim_cur;
  setrlimit(RLIMIT_NOFILE, &limit);
}

Result<OwnedFd> handle_of(const OwnedFd& file) {
  make_room_for_handle();
  OwnedFd handle(open(own_link_to(file).c_str(), O_PATH | O_CLOEXEC));
  if (!handle) return errno_error("open");
  return handle;
}

Error cannot_watch(const std::string& name, const std::string& why, Reason reason) {
  return unmovable("it has mapped " + name + ", " + why, reason);
}

}  // namespace

Status MappedWatch::add(const std::vector<MemoryArea>& areas) {
  std::set<FileNumbers> code;
  for (const MemoryArea& area : areas)
    if ((area.protection & PROT_EXEC) != 0 && !area.shared) code.insert(numbers_in_maps(area));
  LeasedFiles leased(pid_, areas);
  std::set<FileNumbers> code_seen;
  for (const MemoryArea& area : areas) {
    if (!is_copied_from_file(area)) continue;
    const bool is_code = !area.shared && code.contains(numbers_in_maps(area));
    if (is_code && !code_seen.insert(numbers_in_maps(area)).second) continue;
    DROVER_CHECK(add_area(area, is_code, [&] { return !leased.may_have(area); }));
    keep_alive();
  }
  return check_no_writers();
}

Status MappedWatch::add_area(const MemoryArea& area, bool is_code,
                             const std::function<bool()>& may_open) {
  // shmat(2) opens nothing.
  if (area.name.starts_with("/SYSV"))
    return unmovable("it has attached System V shared memory read-only", Reason::kSystemVMemory);
  make_room_for_handle();
  auto handle = find_mapped_file(pid_, area.range, area.inode);
  if (!handle && handle.error().kind == ErrorKind::kUnmovable) return handle.error();
  const auto file = take_up(std::move(handle), area.name);
  // A process that runs may have changed its mapping, which is taken up when it stands still.
  if (!file) return is_code || file.error().code == ENOENT ? Status{} : file.error();
  if (*file == nullptr) return {};
  (*file)->left_with = numbers_in_maps(area);
  if (is_code) return {};
  return watch_data(**file, {area.file_offset, area.range.size(), area.shared, may_open});
}

// It may also have passed such a descriptor on.
std::vector<FileNumbers> MappedWatch::catch_up() {
  was_opened_ = was_opened_ || has_descriptor_to_keep();
  changed_ = changed_ || has_new_writer(false);
  std::vector<FileNumbers> unsure;
  for (const auto& [numbers, file] : files_)
    if (file.left_with && is_open_in_process(file)) unsure.push_back(*file.left_with);
  return unsure;
}

bool MappedWatch::has_descriptor_to_keep() const {
  return std::ranges::any_of(files_,
                             [this](const auto& f) { return is_open_in_process(f.second); });
}

/// For writing, and its times would not tell of a store.
bool MappedWatch::is_open_in_process(const File& file) const {
  return file.watch >= 0 && written_ && written_->is_open_in_own(numbers_in(file.seen));
}

void MappedWatch::keep_only(const std::vector<MemoryArea>& areas) {
  std::set<FileNumbers> mapped;
  for (const MemoryArea& area : areas) mapped.insert(numbers_in_maps(area));
  std::erase_if(files_, [&](const auto& entry) {
    const File& file = entry.second;
    const bool goes = !file.left_with || !mapped.contains(*file.left_with);
    if (goes) forget(file);
    return goes;
  });
}

Status MappedWatch::add(const OwnedFd& file, const struct stat& status, const MappingCall& call) {
  const auto known = files_.find({status.st_dev, status.st_ino});
  DROVER_TRY(File* const watched,
             known != files_.end() ? &known->second : take_up(handle_of(file), "a file"));
  if (watched == nullptr || call.is_of_code()) return {};
  const std::uint64_t length = (call.length + kPageSize - 1) / kPageSize * kPageSize;
  DROVER_CHECK(watch_data(*watched, {call.offset, length, call.is_shared(), [] { return true; }}));
  return check_no_writers();
}

void MappedWatch::drop(FileNumbers file) {
  const auto found = files_.find(file);
  if (found == files_.end() || found->second.left_with) return;
  forget(found->second);
  files_.erase(found);
}

void MappedWatch::forget(const File& file) {
  lists_.reset();
  unopened_.forget(numbers_in(file.seen));
  if (watches_.erase(file.watch) > 0) inotify_rm_watch(events_.get(), file.watch);
}

/// Null if it is a file server's that cannot change.
Result<MappedWatch::File*> MappedWatch::take_up(Result<OwnedFd> found, const std::string& name) {
  if (!found) return Error{found.error().code, "watch the mapped file " + name};
  OwnedFd handle = *std::move(found);
  const auto seen = look_at_handle(handle, STATX_BASIC_STATS | STATX_MNT_ID);
  if (!seen) {
    // FUSE tells other users nothing but where a file is (fuse_getattr() in fs/fuse/dir.c).
    const auto place = look_at_handle(handle, 0);
    mounts_.refresh();
    if (place && mounts_.is_image(place->stx_mnt_id)) return static_cast<File*>(nullptr);
    return cannot_watch(name, "and cannot be told when that changes", Reason::kUnmovable);
  }
  const auto [entry, is_new] = files_.try_emplace(numbers_in(*seen));
  File& file = entry->second;
  if (is_new) {
    lists_.reset();
    file.handle = std::move(handle);
    file.seen = *seen;
    file.name = name;
  }
  return &file;
}

Status MappedWatch::watch_data(File& file, const DataMapping& mapping) {
  file.is_data = true;
  lists_.reset();
  if (!may_trace_all()) unopened_.forget(numbers_in(file.seen));
  if (known_->find(no_writer_mark(file.seen)) || is_settled(file, mapping)) return {};
  mounts_.refresh();
  const std::uint64_t mount = file.seen.stx_mnt_id;
  const bool has_server = mounts_.has_server(mount);
  if (mounts_.is_image(mount)) return {};
  if (has_server && mapping.is_shared)
    return cannot_watch(file.name,
                        "which is on a network, cluster or FUSE file system, with MAP_SHARED",
                        Reason::kMappedRemoteFile);
  if (!has_server && !may_trace_all())
    return cannot_watch(file.name, "whose writers only an installed Drover can see",
                        Reason::kMappedFileWritten);
  if (std::exchange(file.was_searched, true)) return {};
  const FileNumbers numbers = numbers_in(file.seen);
  // So one search is enough for all that a linker maps.
  if (written_ && !written_->may_have(numbers) && times_tell_from(file, search_began_ns_))
    return {};
  to_search_.push_back(numbers);
  return has_server || times_tell_from(file, now_ns(CLOCK_REALTIME)) ? Status{}
                                                                     : watch_openers(file);
}

/// Whether they show a writer that maps the file after that time of the wall clock.
bool MappedWatch::times_tell_from(const File& file, std::int64_t time_ns) const {
  return mounts_.writes_back(file.seen.stx_mnt_id) && shows_change_at(file.seen, time_ns);
}

bool MappedWatch::is_settled(const File& file, const DataMapping& mapping) {
  const FilePart part = part_of(file.seen, mapping.offset, mapping.length);
  if (known_->find(part)) return true;
  if (!S_ISREG(file.seen.stx_mode) || time_since_change(file.seen) < KnownDigests::kLeastAge)
    return false;
  mounts_.refresh();
  if (mounts_.kind_of(file.seen.stx_mnt_id) != MountTable::Kind::kLocal || !mapping.may_open())
    return false;
  const OwnedFd opened(open(own_link_to(file.handle).c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  return opened && known_->watch(opened, part);
}

Status MappedWatch::watch_openers(File& file) {
  if (!events_) events_.reset(inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  if (events_) {
    file.watch = inotify_add_watch(events_.get(), own_link_to(file.handle).c_str(),
                                   IN_OPEN | IN_MODIFY | IN_CLOSE_WRITE);
  }
  if (file.watch >= 0) {
    watches_.insert(file.watch);
    return {};
  }
  file.was_searched = false;
  to_search_.clear();
  return errno_error("inotify: watch the mapped file " + file.name);
}

Status MappedWatch::check_no_writers() {
  const std::vector<FileNumbers> files = std::exchange(to_search_, {});
  if (files.empty()) return {};
  const bool is_searched = search();
  for (const FileNumbers& numbers : files) {
    File& file = files_.at(numbers);
    if (!is_searched || written_->may_have(numbers)) {
      file.was_searched = false;
      return cannot_watch(file.name, "which may be open for writing", Reason::kMappedFileWritten);
    }
    if (times_tell_from(file, search_began_ns_) && !written_->is_open_in_own(numbers))
      known_->remember(no_writer_mark(file.seen), {});
  }
  return {};
}

/// False if that has taken too much CPU time by now.
bool MappedWatch::search() {
  const std::int64_t used_ns = now_ns(CLOCK_THREAD_CPUTIME_ID);
  if (searched_ > kSearchTimeToBegin + (Clock::now() - began_) / kSearchShareOneIn) return false;
  search_began_ns_ = now_ns(CLOCK_REALTIME);
  searching_ = true;
  written_ = WrittenFiles::find(pid_);
  searching_ = false;
  searched_at_ = Clock::now();
  ++searches_;
  searched_ += std::chrono::nanoseconds(now_ns(CLOCK_THREAD_CPUTIME_ID) - used_ns);
  return true;
}

bool MappedWatch::has_changed(FileHolder::Scope scope) {
  const bool is_routine = scope == FileHolder::Scope::kRoutine;
  changed_ = changed_ || has_new_writer(is_routine) ||
             (is_routine ? differs_in_routine() : differs_before_news());
  return changed_;
}

bool MappedWatch::differs_before_news() {
  if (unopened_.look()) lists_.reset();
  unopened_.count_single_looks(lists().opened.size());
  return any_differs(lists().opened);
}

bool MappedWatch::differs_in_routine() {
  const auto now = Clock::now();
  if (tend_unopened() || now >= all_checked_ + kRoutineUnopenedCodePeriod) {
    all_checked_ = code_checked_ = now;
    return any_differs(lists().all);
  }
  if (any_differs(lists().data)) return true;
  if (now < code_checked_ + kRoutineCodePeriod) return false;
  code_checked_ = now;
  if (unopened_.look()) lists_.reset();
  return any_differs(lists().opened);
}

bool MappedWatch::any_differs(const std::vector<File*>& files) {
  return std::ranges::any_of(files,
                             [](File* file) { return !is_unchanged(file->handle, file->seen); });
}

const MappedWatch::Lists& MappedWatch::lists() {
  if (lists_) return *lists_;
  lists_.emplace();
  for (auto& [numbers, file] : files_) {
    lists_->all.push_back(&file);
    if (file.is_data) lists_->data.push_back(&file);
    if (!unopened_.has(numbers)) lists_->opened.push_back(&file);
  }
  return *lists_;
}

/// True if more files count as unopened now. They may have changed before.
bool MappedWatch::tend_unopened() {
  if (unopened_.take_turn_to_watch()) {
    mounts_.refresh();
    for (const auto& [numbers, file] : files_)
      if (mounts_.kind_of(file.seen.stx_mnt_id) == MountTable::Kind::kLocal &&
          (!file.is_data || may_trace_all()))
        unopened_.watch(numbers, file.handle);
  }
  if (!unopened_.awaits_search()) return false;
  searching_ = true;
  unopened_.confirm(WrittenFiles::find(pid_));
  lists_.reset();
  searching_ = false;
  return true;
}

bool MappedWatch::has_new_writer(bool may_wait) {
  if (!events_) return false;
  if (has_events_of_writer()) return true;
  const auto now = Clock::now();
  if (!was_opened_ && (!search_again_ || now < *search_again_)) return false;
  if (may_wait && searches_ >= kPromptSearches && now < searched_at_ + kRoutineSearchPeriod)
    return false;
  was_opened_ = false;
  if (search_again_ <= now) search_again_.reset();
  const auto has_writer = [this](const auto& entry) {
    return entry.second.watch >= 0 && written_->may_have(entry.first);
  };
  // One that the search has missed has closed the file.
  return !search() || std::ranges::any_of(files_, has_writer) || has_events_of_writer();
}

/// Notes that a file has been opened.
bool MappedWatch::has_events_of_writer() {
  std::array<inotify_event, 64> events{};  // those of files have no names
  for (ssize_t got = sizeof events; got == sizeof events;) {
    got = read(events_.get(), events.data(), sizeof events);
    for (ssize_t i = 0; i < got / static_cast<ssize_t>(sizeof(inotify_event)); ++i) {
      const inotify_event& event = events.at(static_cast<std::size_t>(i));
      if ((event.mask & IN_Q_OVERFLOW) != 0) return true;
      if (!watches_.contains(event.wd)) continue;
      if ((event.mask & (IN_MODIFY | IN_CLOSE_WRITE)) != 0) return true;
      if ((event.mask & IN_OPEN) == 0) continue;
      was_opened_ = true;
      search_again_ = Clock::now() + kSecondSearchAfter;
    }
  }
  return false;
}

}  // namespace drover

#include "remote-syscall/home/ahead/lookup_batch.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <cstring>
#include <filesystem>
#include <span>
#include <string>

#include "common/keepalive.h"

namespace drover {
namespace {

/// Between two stops of P. It keeps the files of one run open until the next.
constexpr std::size_t kLookupsInRun = 192;
constexpr std::size_t kOpensInRun = 32;
static_assert(kLookupsInRun + kOpensInRun <= kMostCallsInRow);
/// For one batch: the program waits for all of it.
constexpr std::uint64_t kMostBytesHashed = 16 << 20;
constexpr std::uint64_t kMostBytesOfContents = 1 << 20;
constexpr std::size_t kMostListingBytes = 64 << 10;

bool opens_file(const LookupBatch::Entry& entry) {
  return entry.answer.lookup.kind == Lookup::kOpen && entry.end.error == 0;
}

bool is_of_changing_file(const LookupBatch::Entry& entry, const struct stat& complete) {
  const struct statx& status = entry.end.node->status;
  const bool opens_complete =
      opens_file(entry) && status.stx_ino == complete.st_ino &&
      makedev(status.stx_dev_major, status.stx_dev_minor) == complete.st_dev &&
      status.stx_size == static_cast<std::uint64_t>(complete.st_size) &&
      status.stx_mtime.tv_sec == complete.st_mtim.tv_sec &&
      status.stx_mtime.tv_nsec == complete.st_mtim.tv_nsec;
  return S_ISREG(status.stx_mode) && !opens_complete &&
         is_changing(status.stx_ctime.tv_sec, status.stx_ctime.tv_nsec);
}

/// While it is open, its directory could not be removed (nfs_sillyrename() in fs/nfs/unlink.c).
bool may_be_temporary_on_nfs(const PathWalk::Node& node) {
  constexpr std::chrono::seconds kLeastAge{60};
  return node.is_on_nfs && S_ISREG(node.status.stx_mode) &&
         node.status.stx_mtime.tv_sec > time(nullptr) - kLeastAge.count();
}

std::size_t room_for_result(const LookupBatch::Entry& entry) {
  switch (entry.answer.lookup.kind) {
    case Lookup::kStat:
    case Lookup::kOpen:
      return sizeof(struct stat);
    case Lookup::kStatx:
      return sizeof(struct statx);
    case Lookup::kReadLink:
      return (entry.end.node->link.size() + 8) / 8 * 8;
    case Lookup::kGetCwd:
      return PATH_MAX;
    case Lookup::kAccess:
      break;
  }
  return 0;
}

/// What else P may say than the walk has found: its kernel knows more reasons to refuse.
bool fits_the_walk(const LookupBatch::Entry& entry, int error) {
  if (error == entry.end.error) return true;
  const Lookup::Kind kind = entry.answer.lookup.kind;
  return entry.end.error == 0 && ((kind == Lookup::kReadLink && error == EINVAL) ||
                                  (kind == Lookup::kAccess && error == EACCES) ||
                                  (kind == Lookup::kOpen && error == ENOTDIR));
}

/// Whether the answer shows by itself that its file was still as the walk had seen it.
bool repeats_first_look(const LookupBatch::Entry& entry) {
  const Answer& answer = entry.answer;
  const struct statx& first = entry.end.node->status;
  if (answer.lookup.kind == Lookup::kReadLink)
    return answer.error == EINVAL && !S_ISLNK(first.stx_mode);
  const bool has_status =
      (answer.lookup.kind == Lookup::kStat && answer.error == 0) || answer.digest;
  struct stat seen {};
  if (has_status) std::memcpy(&seen, answer.data.data(), sizeof seen);
  return has_status && seen.st_ino == first.stx_ino &&
         seen.st_ctim.tv_sec == first.stx_ctime.tv_sec &&
         seen.st_ctim.tv_nsec == first.stx_ctime.tv_nsec;
}

std::optional<Bytes> read_beginning(const HomeFile& file, std::size_t size) {
  Bytes content(size);
  if (file.read_at(0, content) != static_cast<ssize_t>(size)) return std::nullopt;
  return content;
}

}  // namespace

/// What P does between two stops.
struct LookupBatch::Run {
  std::span<Entry> entries;
  std::vector<std::uint64_t> to_close;  ///< first; afterwards those that it has opened
};

bool LookupBatch::add(const Lookup& lookup, bool sends_content) {
  if (!lookup.is_valid()) return false;
  Entry entry;
  entry.answer.lookup = lookup;
  entry.end = walk_to(lookup);
  entry.sends_content = sends_content;
  if (entry.end.node == nullptr || is_of_changing_file(entry, complete_) ||
      (opens_file(entry) && !may_open(*entry.end.node))) {
    return false;
  }
  if (opens_file(entry)) --opening_->most;
  entry.answer.inode = entry.end.node->status.stx_ino;
  // These say nothing of what is in a directory.
  const bool asks_what_it_is = lookup.kind == Lookup::kAccess || lookup.kind == Lookup::kReadLink;
  if (asks_what_it_is && S_ISDIR(entry.end.node->status.stx_mode)) entry.end.node->is_on_way = true;
  entries_.push_back(std::move(entry));
  walk_.begin_guesses();
  return true;
}

// The name of the working directory changes with that of any directory above it.
PathWalk::End LookupBatch::walk_to(const Lookup& lookup) {
  if (lookup.kind != Lookup::kGetCwd) return walk_.follow(lookup.path, lookup.follows_link());
  walk_.begin_guesses();  // getcwd(2) itself never waits for a server
  std::error_code error;
  const std::string name =
      std::filesystem::read_symlink("/proc/" + std::to_string(memory_.pid()) + "/cwd", error);
  const PathWalk::End end = error ? PathWalk::End{} : walk_.follow(name + "/", true);
  const bool is_it = end.node != nullptr && end.error == 0 && walk_.is_working_directory(*end.node);
  return is_it ? end : PathWalk::End{};
}

// A file that is held for an answer would keep another mount from being unmounted. But the
// first lookup is no guess: the program is about to do so itself.
bool LookupBatch::may_open(const PathWalk::Node& node) {
  if (entries_.empty()) walk_.pin(node.status.stx_mnt_id);
  if (S_ISLNK(node.status.stx_mode) || !walk_.is_pinned(node.status.stx_mnt_id)) return false;
  if (!entries_.empty() && may_be_temporary_on_nfs(node)) return false;
  if (!opening_) opening_ = ask_opening_();
  return opening_->most > 0 && !opening_->inodes_open.contains(node.status.stx_ino);
}

Status LookupBatch::run(const HollowThread& thread) {
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  injection.wait_without_limit();        // a virus scanner, say, may hold an open(2) up
  const Precedence first(thread.tid());  // the answers age while it waits for a CPU
  Run run;
  for (std::span<Entry> rest = entries_; !rest.empty() || !run.to_close.empty();) {
    std::size_t count = 0;
    for (std::size_t opens = 0;
         count < std::min(rest.size(), kLookupsInRun) && opens < kOpensInRun;)
      opens += opens_file(rest[count++]) ? 1 : 0;
    run.entries = rest.first(count);
    rest = rest.subspan(count);
    DROVER_CHECK(make(injection, thread.scratch(), run));
  }
  has_met_stop_ = injection.met_stop();
  DROVER_CHECK(injection.end());
  // A content that is not settled was first seen only just now.
  const bool has_late_ones = std::ranges::any_of(entries_, &Entry::is_recent);
  for (Entry& entry : entries_)
    if (entry.is_answered) check_again(entry, !has_late_ones);
  return {};
}

InjectedCall LookupBatch::call_for(const Entry& entry, ForeignAddress path, ForeignAddress out) {
  const Lookup& lookup = entry.answer.lookup;
  constexpr auto kHere = static_cast<std::uint64_t>(AT_FDCWD);
  const std::uint64_t name = path.value(), to = out.value(), flags = lookup.flags;
  switch (lookup.kind) {
    case Lookup::kStatx:
      return {"statx", SYS_statx, {kHere, name, flags, lookup.mask, to}};
    case Lookup::kAccess:
      return {
          "access", flags == 0 ? SYS_faccessat : SYS_faccessat2, {kHere, name, lookup.mask, flags}};
    case Lookup::kReadLink:
      return {"readlink", SYS_readlink, {name, to, room_for_result(entry)}};
    case Lookup::kGetCwd:
      return {"getcwd", SYS_getcwd, {to, room_for_result(entry)}};
    case Lookup::kOpen:
      // It waits for no lease. A name that is missing is not opened, should it be there by now.
      if (opens_file(entry))
        return {"open", SYS_openat, {kHere, name, flags | O_NONBLOCK | O_CLOEXEC | O_NOCTTY}};
      break;
    case Lookup::kStat:
      break;
  }
  const std::uint64_t stat_flags = lookup.follows_link() ? 0 : AT_SYMLINK_NOFOLLOW;
  return {"stat", SYS_newfstatat, {kHere, name, to, stat_flags}};
}

// In the thread's room, behind what is for calls of ours: all results, then all paths.
Status LookupBatch::make(Injection& injection, const Scratch& scratch, Run& run) {
  const ForeignAddress results_at = scratch.data() + Scratch::kOwnDataSize;
  std::size_t size_of_results = 0;
  for (const Entry& entry : run.entries) size_of_results += room_for_result(entry);
  const ForeignAddress paths_at = results_at + size_of_results;
  std::vector<InjectedCall> calls;
  for (const std::uint64_t fd : std::exchange(run.to_close, {}))
    calls.push_back({"close", SYS_close, {fd}});
  const std::size_t closed = calls.size();
  std::string paths;
  ForeignAddress out = results_at;
  for (const Entry& entry : run.entries) {
    calls.push_back(call_for(entry, paths_at + paths.size(), out));
    paths.append(entry.answer.lookup.path).push_back('\0');
    out = out + room_for_result(entry);
  }
  if (!paths.empty()) DROVER_CHECK(memory_.write(paths_at, as_bytes(paths)));
  DROVER_TRY(const std::vector<std::int64_t> results, injection.call_each(memory_, calls));
  Bytes written(size_of_results);
  if (!written.empty()) DROVER_CHECK(memory_.read(results_at, written));
  ByteView rest = written;
  for (std::size_t i = 0; i < run.entries.size(); ++i) {
    Entry& entry = run.entries[i];
    const std::int64_t result = results[closed + i];
    if (opens_file(entry) && result >= 0)
      run.to_close.push_back(static_cast<std::uint64_t>(result));
    take_result(entry, result, rest.first(room_for_result(entry)));
    rest = rest.subspan(room_for_result(entry));
  }
  return {};
}

void LookupBatch::take_result(Entry& entry, std::int64_t result, ByteView out) {
  Answer& answer = entry.answer;
  answer.error = result < 0 ? static_cast<std::int32_t>(-result) : 0;
  entry.is_answered = fits_the_walk(entry, answer.error);
  if (!entry.is_answered || result < 0) return;
  if (answer.opens()) {
    entry.is_answered = take_file(entry, static_cast<int>(result));
    return;
  }
  if (answer.lookup.kind == Lookup::kReadLink || answer.lookup.kind == Lookup::kGetCwd) {
    entry.is_answered = result > 0 && static_cast<std::size_t>(result) < out.size();
    out = out.first(entry.is_answered ? static_cast<std::size_t>(result) : 0);
  }
  answer.data.assign(out.begin(), out.end());
}

// The number is from P's memory, which its user can write: it may be any descriptor of P's.
bool LookupBatch::take_file(Entry& entry, int fd) {
  entry.file = HomeFile(files_.duplicate(fd), entry.end.node->is_remote);
  const int flags = fcntl(entry.file.get(), F_GETFL);
  const struct statx& walked = entry.end.node->status;
  struct stat status {};
  if (flags < 0 || (flags & (O_ACCMODE | O_PATH)) != O_RDONLY || !entry.file.read_status(status) ||
      status.st_ino != walked.stx_ino ||
      status.st_dev != makedev(walked.stx_dev_major, walked.stx_dev_minor)) {
    return false;
  }
  Answer& answer = entry.answer;
  files_.show_as_to_process(status);
  const ByteView shown = std::as_bytes(std::span(&status, 1));
  answer.data.assign(shown.begin(), shown.end());
  answer.status_flags =
      (static_cast<std::uint32_t>(flags) & ~O_NONBLOCK) | (answer.lookup.flags & O_NONBLOCK);
  keep_alive();
  return S_ISDIR(status.st_mode) ? take_listing(entry) : take_content(entry, status);
}

/// False if the batch has no room for it.
bool LookupBatch::take_content(Entry& entry, const struct stat& status) {
  Answer& answer = entry.answer;
  answer.content_size = status.st_size > Answer::kMostContentBytes
                            ? Answer::kHeadBytes
                            : static_cast<std::uint32_t>(status.st_size);
  if (answer.content_size == 0) {
    answer.content.emplace();
    return true;
  }
  if (bytes_hashed_ > kMostBytesHashed) return false;
  if (!entry.file.is_remote())
    answer.digest = settled_.digest(entry.file.fd(), status, answer.content_size, bytes_hashed_);
  entry.is_recent = !answer.digest;
  const bool has_room = bytes_of_contents_ + answer.content_size <= kMostBytesOfContents;
  if (answer.digest && !(entry.sends_content && has_room)) return true;
  if (!has_room) return false;
  bytes_of_contents_ += answer.content_size;
  answer.content = read_beginning(entry.file, answer.content_size);
  return answer.content.has_value();
}

// One that is too long is opened on the node, and read at home.
bool LookupBatch::take_listing(Entry& entry) {
  if (bytes_of_contents_ + kMostListingBytes > kMostBytesOfContents) return false;
  Bytes listing(kMostListingBytes);
  std::size_t size = 0;
  for (ssize_t got = 1; got > 0; size += static_cast<std::size_t>(got)) {
    got = user_thread::call(entry.file.is_remote(), [&] {
      return getdents64(entry.file.get(), listing.data() + size, listing.size() - size);
    });
    if (got < 0) return true;
  }
  listing.resize(size);
  bytes_of_contents_ += size;
  entry.answer.content_size = static_cast<std::uint32_t>(size);
  entry.answer.content = std::move(listing);
  return true;
}

// Everything was seen once before any of this is seen again, so what is the same held in between.
void LookupBatch::check_again(Entry& entry, bool all_held_at_first_look) {
  const Answer& answer = entry.answer;
  const Lookup::Kind kind = answer.lookup.kind;
  const bool shows_state = kind == Lookup::kStat || kind == Lookup::kStatx || answer.opens();
  // What is on the way is checked for the whole batch.
  if (entry.end.node->is_on_way && !shows_state) return;
  if (all_held_at_first_look && walk_.was_old(*entry.end.node) && repeats_first_look(entry)) return;
  const PathWalk::Age age = walk_.age_of(*entry.end.node);
  const bool has_other_content =
      entry.is_recent && read_beginning(entry.file, answer.content_size) != answer.content;
  entry.is_answered = age != PathWalk::Age::kChanged && !has_other_content;
  entry.is_recent = entry.is_recent || age == PathWalk::Age::kRecent;
}

}  // namespace drover

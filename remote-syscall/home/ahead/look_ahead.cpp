#include "remote-syscall/home/ahead/look_ahead.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <string>
#include <unordered_set>

#include "common/clock.h"
#include "common/process/limits.h"
#include "common/process/proc_status.h"
#include "common/process/threads/thread_list.h"
#include "remote-syscall/home/ahead/given_file.h"
#include "remote-syscall/home/files/cached_status.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

/// A guest that never drops its answers gets no more.
constexpr std::size_t kMostAnswersSent = 16384;
/// A process that has more opens its files at home: all are looked at for each batch.
constexpr std::size_t kMostFdsOfOpener = 128;
/// Below its limit P has room for those, and for what it opens for a moment.
constexpr std::uint64_t kLeastFdLimit = 256;
/// For the deputy's other work.
constexpr int kOwnFds = 256;

std::optional<Lookup> lookup_in(const CallRequest& request) {
  std::optional<LookupCall> call = LookupCall::of(request.number, request.arguments);
  if (!call) return std::nullopt;
  std::string path;
  const auto at = call->path_argument
                      ? request.target_of(Relocation::kArgument + *call->path_argument)
                      : std::nullopt;
  if (at && *at < request.data.size()) {
    const char* const text = reinterpret_cast<const char*>(request.data.data()) + *at;
    path.assign(text, strnlen(text, request.data.size() - *at));
  }
  return call->complete(std::move(path)) ? std::optional(std::move(call->lookup)) : std::nullopt;
}

/// One thread makes the lookups of all. Nothing shows which threads have restricted themselves,
/// but that takes no_new_privs (landlock_restrict_self(2)), and cannot be done while away.
bool may_have_threads_with_other_rights(pid_t pid) {
  const auto tids = threads_of(pid);
  return !tids || (tids->size() > 1 && std::ranges::any_of(*tids, [](pid_t tid) {
                     const auto status = ProcStatus::read(tid);
                     return status && status->decimal("NoNewPrivs") != 0U;
                   }));
}

std::size_t room_for_held_files() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur < kOwnFds) return 0;
  return std::min<std::size_t>(HomeLookAhead::kMostHeldFiles, limit.rlim_cur - kOwnFds);
}

}  // namespace

void HomeLookAhead::make_room_for_files() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  const rlim_t wanted = std::min<rlim_t>(kMostHeldFiles + kOwnFds, limit.rlim_max);
  limit.rlim_cur = std::max(limit.rlim_cur, wanted);
  setrlimit(RLIMIT_NOFILE, &limit);
  const OwnedFd highest(fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, static_cast<int>(wanted) - 1));
}

Result<std::optional<AnswerBatch>> HomeLookAhead::answer(const HollowThread& thread,
                                                         const CallRequest& request,
                                                         std::uint8_t mode) {
  using Outcome = std::optional<AnswerBatch>;
  const std::optional<Lookup> lookup = lookup_in(request);
  if (!lookup || sent_.size() > kMostAnswersSent || !begin(thread)) return Outcome();
  const std::uint64_t mounts = files_.mounts().refresh();
  PathWalk walk(memory_.pid(), user_, files_.mounts());
  walk.pin(mount_of_program_);
  for (const std::uint64_t mount : mounts_opened_on_) walk.pin(mount);
  AnswerBatch message;
  message.taken_ns = now_ns(CLOCK_MONOTONIC);
  std::erase_if(served_mounts_asked_ns_, [&](const auto& asked) {
    return std::chrono::nanoseconds(message.taken_ns - asked.second) > kAnswerLifetime;
  });
  for (const auto& [mount, asked_ns] : served_mounts_asked_ns_) walk.allow_guesses_on(mount);
  LookupBatch batch(memory_, files_, settled_, walk, [&] {
    return (mode & kMayOpenFiles) != 0 ? allow_opening(thread, message.free_fds)
                                       : LookupBatch::Opening{};
  });
  batch.count_as_complete(written_);
  const Places places = choose(batch, *lookup, (mode & kLacksContent) != 0);
  for (const std::uint64_t mount : walk.asked_mounts())
    served_mounts_asked_ns_[mount] = message.taken_ns;
  if (places.empty()) return Outcome();
  waiting_ = true;
  const Status made = batch.run(thread);
  waiting_ = false;
  if (!made) return made.error();
  if (batch.has_met_stop() || !judge(batch, walk, mounts, message)) return Outcome();
  if (const LookupBatch::Entry& asked = batch.entries().front(); asked.file)
    mounts_opened_on_.insert(asked.end.node->status.stx_mnt_id);
  message.tid = thread.inner_tid();
  message.fd_steps_seen = fd_steps_;
  keep(batch, places, message);
  return Outcome(std::move(message));
}

/// Learns who the process is, which stays so while it is away.
bool HomeLookAhead::begin(const HollowThread& thread) {
  if (history_) return true;
  if (!rights_differ_) rights_differ_ = may_have_threads_with_other_rights(memory_.pid());
  if (*rights_differ_) return false;
  constexpr std::size_t kOfFileSystem = 3;  // proc_pid_status(5)
  const auto status = ProcStatus::read(thread.tid());
  struct statx program {};
  const std::string link = "/proc/" + std::to_string(memory_.pid()) + "/exe";
  if (!files_.can_duplicate() || !status ||
      !read_cached_status(AT_FDCWD, link, STATX_INO | STATX_MNT_ID, program)) {
    return false;
  }
  const auto uid = status->decimal("Uid", kOfFileSystem);
  const auto gid = status->decimal("Gid", kOfFileSystem);
  if (!uid || !gid) return false;
  mount_of_program_ = program.stx_mnt_id;
  user_ = {static_cast<uid_t>(*uid), {static_cast<gid_t>(*gid)}};
  for (std::size_t i = 0; const auto group = status->decimal("Groups", i); ++i)
    user_.groups.push_back(static_cast<gid_t>(*group));
  // The user's own half: no name is ever guessed from what another user has looked up.
  const auto which = static_cast<std::uint32_t>(program.stx_ino * 31 + program.stx_dev_minor);
  history_.emplace(std::move(orders_), *uid << 32 | which);
  return true;
}

/// Tries it, for once the program has opened a file it would be too late to fail.
bool HomeLookAhead::can_give_files(const HollowThread& thread, int free_fd) const {
  const OwnedFd any(open("/dev/null", O_RDONLY | O_CLOEXEC));
  auto injection = Injection::trapping(thread.thread(), thread.scratch());
  return any && injection &&
         give_file(*injection, memory_, thread.scratch(), files_, any, free_fd, true) &&
         injection->call("close", SYS_close, {static_cast<std::uint64_t>(free_fd)});
}

/// If P may open any, `free_fds` gets the numbers that are free there.
LookupBatch::Opening HomeLookAhead::allow_opening(const HollowThread& thread,
                                                  std::vector<std::int32_t>& free_fds) {
  const pid_t pid = memory_.pid();
  const auto open = opens_files_ == false ? std::nullopt : open_descriptors(pid, kMostFdsOfOpener);
  const auto limit = open ? soft_limit_of(pid, "Max open files") : std::nullopt;
  if (!limit || std::strtoull(limit->c_str(), nullptr, 10) < kLeastFdLimit) return {};
  std::vector<std::int32_t> free;
  for (int fd = 0; free.size() < AnswerBatch::kMostFreeFds; ++fd)
    if (!std::ranges::binary_search(*open, fd)) free.push_back(fd);
  if (!opens_files_)
    opens_files_ = !shares_descriptor_table(pid) && can_give_files(thread, free.front());
  if (!*opens_files_) return {};
  std::set<std::uint64_t> inodes;
  for (const int fd : *open) {
    const std::string link = "/proc/" + std::to_string(pid) + "/fd/" + std::to_string(fd);
    struct statx file {};
    if (!read_cached_status(AT_FDCWD, link, STATX_INO | STATX_TYPE, file)) return {};
    if (S_ISREG(file.stx_mode) || S_ISDIR(file.stx_mode)) inodes.insert(file.stx_ino);
  }
  const std::size_t room = room_for_held_files();
  free_fds = std::move(free);
  return {room - std::min(room, held_files_), std::move(inodes)};
}

// One for a node that lacks a content brings those of the next files, too, which it is likely to
// lack as well.
HomeLookAhead::Places HomeLookAhead::choose(LookupBatch& batch, const Lookup& lookup,
                                            bool lacks_content) {
  constexpr std::size_t kLooksForEach = 16, kLengthWithContents = 256;
  // Names that are not in the kernel's cache come from the disk, and the program waits.
  constexpr std::chrono::milliseconds kLongestChoice{20};
  if (!batch.add(lookup, /*sends_content=*/true)) {
    history_->note(lookup);
    return {};
  }
  Places places(1);
  const std::size_t most = lacks_content ? kLengthWithContents : batch_length();
  std::size_t looks_left = kLooksForEach * most;
  const auto deadline = std::chrono::steady_clock::now() + kLongestChoice;
  std::unordered_set<const Lookup*> seen;
  const auto take = [&](const Lookup& next, LookupHistory::Place place) {
    if (places.size() == most || --looks_left == 0) return false;
    if (!seen.insert(&next).second || next == lookup) return true;
    const bool sends_content = lacks_content && next.kind == Lookup::kOpen;
    if ((sends_content || may_lack(next)) && batch.add(next, sends_content))
      places.emplace_back(place);
    return std::chrono::steady_clock::now() < deadline;
  };
  if (!history_->predict(lookup, take)) {
    // Also those that the guest has: there are few, and it drops them if this batch is news.
    for (const Lookup& guess : most > 1 ? guess_.after(lookup) : std::vector<Lookup>())
      if ((guess.kind != Lookup::kOpen || may_lack(guess)) &&
          batch.add(guess, /*sends_content=*/true))
        places.emplace_back();
  } else if (!lacks_content) {
    batches_in_vain_ = used_since_batch_ == 0 ? batches_in_vain_ + 1 : 0;
    used_since_batch_ = 0;
    last_length_ = most;
  }
  return places;
}

// Where one batch is news, as in a build's directory, so is the next: the guest drops what it has.
bool HomeLookAhead::may_lack(const Lookup& lookup) const {
  return told_of_change_ || !in_use_.contains(lookup);
}

// Four times what was used of the last one, or half as long as that. If news always comes first,
// guessing is tried again only now and then.
std::size_t HomeLookAhead::batch_length() const {
  constexpr std::size_t kLeast = 16, kGrowth = 4, kTriesInVain = 4, kTriedEvery = 16;
  if (used_since_batch_ == 0 && batches_in_vain_ > kTriesInVain &&
      batches_in_vain_ % kTriedEvery != 0)
    return 1;
  return std::clamp(kLeast + kGrowth * used_since_batch_, last_length_ / 2,
                    AnswerBatch::kMostAnswers);
}

/// Decides whether the batch is news. False: things have changed under it, and it is of no use.
bool HomeLookAhead::judge(LookupBatch& batch, PathWalk& walk, std::uint64_t mounts,
                          AnswerBatch& message) {
  const PathWalk::Age ways = walk.age_of_ways(busy_);
  if (ways == PathWalk::Age::kChanged || !batch.entries().front().is_answered ||
      files_.mounts().refresh() != mounts) {
    return false;
  }
  const auto tells_of_change = [](const LookupBatch::Entry& entry) {
    return entry.is_answered && entry.is_recent;
  };
  // A clock that has been set back, or forward, would hide a change.
  const std::int64_t now = now_ns(CLOCK_REALTIME);
  const bool has_stepped = now < began_ns_ || now - began_ns_ > std::nano::den;
  told_of_change_ = std::ranges::any_of(batch.entries(), tells_of_change);
  message.is_news = !first_in_use_ || mounts != mounts_ || has_stepped ||
                    ways == PathWalk::Age::kRecent || told_of_change_;
  if (!message.is_news) return true;
  first_in_use_ = next_id_;
  in_use_.clear();
  busy_ = walk.busy_directories(busy_);
  mounts_ = mounts;
  began_ns_ = now;
  return true;
}

void HomeLookAhead::keep(LookupBatch& batch, const Places& places, AnswerBatch& message) {
  message.first_id = next_id_;
  for (std::size_t i = 0; i < places.size(); ++i) {
    LookupBatch::Entry& entry = batch.entries()[i];
    if (!entry.is_answered) continue;
    const Answer& answer = message.answers.emplace_back(std::move(entry.answer));
    if (entry.file) ++held_files_;
    in_use_[answer.lookup] = next_id_;
    sent_.emplace_hint(
        sent_.end(), next_id_++,
        Sent{answer.lookup, places[i], std::move(entry.file), answer.status_flags, i == 0});
  }
}

Status HomeLookAhead::make(const FileStep& step, Injection& injection, const Scratch& scratch) {
  ++fd_steps_;
  files_.forget(step.fd);
  if (step.kind == FileStep::kClose) {
    injection.wait_without_limit();  // for a file server
    waiting_ = true;
    const auto closed = injection.raw(SYS_close, {static_cast<std::uint64_t>(step.fd)});
    waiting_ = false;
    return closed ? Status{} : closed.error();
  }
  const auto sent = sent_.find(step.answer);
  if (sent == sent_.end() || !sent->second.file)
    return malformed("catch-up: a file that was not offered");
  const HomeFile file = std::move(sent->second.file);
  --held_files_;
  in_use_.erase(sent->second.lookup);
  if (fcntl(file.get(), F_SETFL, sent->second.status_flags) != 0 ||
      lseek(file.get(), step.position, SEEK_SET) < 0) {
    return errno_error("hand a file over to the process at home");
  }
  DROVER_CHECK(
      give_file(injection, memory_, scratch, files_, file.fd(), step.fd, step.close_on_exec != 0));
  files_.note_opened(step.fd);
  return {};
}

void HomeLookAhead::note(const CatchUp& message) {
  for (const std::uint64_t id : message.used) {
    const auto found = sent_.find(id);
    if (found == sent_.end()) continue;
    Sent& sent = found->second;
    const bool is_first = !std::exchange(sent.was_used, true);
    if (is_first && sent.place) ++used_since_batch_;
    if (!sent.was_asked) batches_in_vain_ = 0;
    history_->note(sent.lookup, is_first ? sent.place : std::nullopt);
    guess_.note(sent.lookup);
  }
  while (!sent_.empty() && sent_.begin()->first < message.dropped_below) {
    if (sent_.begin()->second.file) --held_files_;
    sent_.erase(sent_.begin());
  }
  if (!first_in_use_ || message.dropped_below <= *first_in_use_) return;
  first_in_use_.reset();
  in_use_.clear();
  mounts_opened_on_.clear();
  history_->save_if_grown();
}

void HomeLookAhead::forget_all() {
  sent_.clear();
  mounts_opened_on_.clear();
  held_files_ = fd_steps_ = 0;
  first_in_use_.reset();
  in_use_.clear();
}

}  // namespace drover

#include "migrate/guest/journal/replay.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstring>

#include "common/keepalive.h"
#include "common/kernel_file.h"
#include "common/log.h"
#include "common/process/tracing/changed_threads.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"
#include "remote-syscall/guest/shortcuts/remembered_answers.h"

namespace drover {
namespace {

/// While calls wait for their turn, the threads are looked at so often; and otherwise.
constexpr timespec kBriefLook{0, 200'000}, kLongLook{0, 2'000'000};
/// A thread that polls the clock leaves no quiet moment, and may be waiting for one that is held.
constexpr std::chrono::milliseconds kLongestPolling{1};
/// Looks at one entry that have found all threads waiting: some seconds' worth.
constexpr int kMostStalls = 10'000;
/// So many of those, before more gives way than the readings that are not in the journal.
constexpr int kStallsBeforeSkip = 4;
/// And so many in a row, before what may spoil a replay that was only waiting for a timeout.
constexpr int kLongStall = 500;
/// Before a recorded one. The clock stands still until that is taken, and a thread may be polling
/// it.
constexpr int kMostExtraReadings = 8;

bool waits_in_futex(pid_t tid) {
  const auto call = read_proc_file("/proc/" + std::to_string(tid) + "/syscall");
  return call && call->starts_with(std::to_string(SYS_futex) + " ");
}

CpuAccount later_account(const CpuAccount& one, const CpuAccount& other) {
  return {
      later(one.used, other.used),
      {std::max(one.shown.user, other.shown.user), std::max(one.shown.system, other.shown.system)}};
}

}  // namespace

Replay::Replay(Body& body, MappedAway& files, SecureChannel& home, const ProtectOrder& order)
    : body_(body), files_(files), home_(home), order_(order) {
  body.journal = &answers_;
  home.set_tap(&answers_);
}

Replay::~Replay() {
  if (body_.journal != &answers_) return;
  body_.journal = nullptr;
  home_.set_tap(nullptr);
}

Status Replay::run(BodySupervisor& supervisor, const OwnedFd& children, const SignOfLife& alive) {
  supervisor_ = &supervisor;
  DROVER_CHECK(supervisor.run());
  for (;;) {
    keep_alive();
    DROVER_CHECK(alive());
    DROVER_CHECK(journal_.fill());
    if (supervisor.ended()) return process_gone("it was killed during the replay");
    if (journal_.entries().empty()) return {};
    const Result<bool> went_on = step();
    Status outcome = !went_on ? went_on.error() : *went_on ? Status{} : wait(children);
    if (outcome) outcome = check_limits();
    if (outcome) continue;
    log_divergence();
    return outcome;
  }
}

Status Replay::hand_over() {
  CpuAccounts threads = body_.cpu.threads(body_);
  for (auto& [tid, account] : threads) account = later_account(account, cpu_[tid]);
  body_.cpu = BodyCpu(body_, later_account(body_.cpu.process(body_), cpu_[0]), threads);
  body_.last_mapping.reset();
  supervisor_->add_shortcuts();
  for (const auto& request : answers_.requests())
    DROVER_CHECK(home_.send(request.type, request.head, request.body));
  while (!waiting_.empty()) DROVER_CHECK(dispatch(waiting_.begin()->first));
  return {};
}

void Replay::insert_probes() {
  for (auto& [tid, call] : waiting_)
    if (call.opening && answers_.requests_of(tid) == 0 && journal_.insert_probe(tid, *call.opening))
      call.opening.reset();
}

Result<bool> Replay::step() {
  insert_probes();
  const JournalEntry& next = journal_.entries().front();
  switch (next.kind) {
    case Kind::kRequest:
    case Kind::kAnswer:
    case Kind::kMappedAgain:
      return step_in_thread(next);
    case Kind::kClock:
    case Kind::kReading:
      return step_to_reading(next);
    case Kind::kFrame:
      if (is_too_early(next)) return false;
      DROVER_CHECK(feed_frame(journal_.take()));
      return true;
    case Kind::kUnmapped: {
      DROVER_TRY(const ContentWant unmapped, ContentWant::decode(next.data));
      if (!files_.release_if_unmapped(unmapped.indices)) return false;
      journal_.take();
      return true;
    }
    default:
      DROVER_CHECK(apply(journal_.take()));
      return true;
  }
}

Result<bool> Replay::step_in_thread(const JournalEntry& next) {
  // A handler's mask is told before its first call.
  if (next.kind == Kind::kRequest && waiting_.contains(next.tid) &&
      !waiting_.at(next.tid).reading) {
    DROVER_TRY(ThreadSupervisor* const caller, supervisor_->thread(next.tid));
    DROVER_CHECK(caller->tell_untold_mask());
  }
  auto& requests = answers_.requests();
  const auto made =
      std::ranges::find(requests, next.tid, [](const auto& r) { return r.entry.tid; });
  if (made == requests.end()) return dispatch(next.tid);
  if (next.kind != Kind::kRequest || made->entry.key != next.key) return diverged();
  if (made->type == type(FrameType::kCall)) {
    DROVER_TRY(ThreadSupervisor* const caller, supervisor_->thread(next.tid));
    caller->call().set_sequence(static_cast<std::uint64_t>(next.value));
  }
  requests.erase(made);
  journal_.take();
  return true;
}

// A single thread repeats also those behind the last step, which the next replay will find there.
Result<bool> Replay::step_to_reading(const JournalEntry& next) {
  const bool matters = journal_.has_steps() || body_.threads.size() == 1;
  if (matters && answers_.requests_of(next.tid) == 0) {
    const auto call = waiting_.find(next.tid);
    if (call == waiting_.end()) return false;
    const auto& key = call->second.reading;
    if (key == next.key) return dispatch(next.tid);
    if (can_answer_out_of_turn(call->second) && !is_reading_ahead(next.tid, *key) &&
        ++extra_readings_ <= kMostExtraReadings)
      return dispatch(next.tid);
  }
  journal_.take();
  return true;
}

// A signal takes a thread of a freezable body out of its call, which it makes again later.
Result<bool> Replay::dispatch(std::int32_t tid) {
  const auto call = waiting_.extract(tid);
  if (!call || ioctl(body_.listener.get(), SECCOMP_IOCTL_NOTIF_ID_VALID,
                     &call.mapped().notification.id) != 0)
    return false;
  if (!call.mapped().reading) last_call_ = call.mapped().notification.data.nr;
  DROVER_CHECK(supervisor_->dispatch(call.mapped().notification));
  return true;
}

Status Replay::apply(const JournalEntry& entry) {
  switch (entry.kind) {
    case Kind::kRun:
      return supervisor_->run();
    case Kind::kClocksUnhooked:
      // A thread does not stop while its call waits for us.
      for (const auto& [tid, call] : std::exchange(waiting_, {}))
        if (ThreadSupervisor* caller = supervisor_->caller_of(call.notification))
          DROVER_CHECK(caller->put_back(call.notification));
      return supervisor_->unhook_clocks();
    case Kind::kCpuAccount: {
      DROVER_TRY(const auto account, decode_record<CpuAccount>(entry.data, "journal"));
      if (!is_possible(account)) return malformed("journal: impossible CPU time");
      if (entry.tid == 0 || supervisor_->thread(entry.tid)) cpu_[entry.tid] = account;
      return {};
    }
    case Kind::kCounters: {
      DROVER_TRY(const auto counters, decode_record<ThreadCounters>(entry.data, "journal"));
      DROVER_TRY(ThreadSupervisor* const thread, supervisor_->thread(entry.tid));
      thread->channel().set_counters(counters);
      return {};
    }
    case Kind::kProbeBegin:
      return {};
    case Kind::kDeclaredAnew:
      return supervisor_->declare_anew();
    case Kind::kOwnSignal:
      return refusal("it had sent itself a signal");
    default:
      return diverged();
  }
}

// A signal that has met a running thread comes after as long as it did. Or a program that computes
// until its alarm rings would repeat its requests, and go on without having computed.
bool Replay::is_too_early(const JournalEntry& frame) const {
  const auto thread = std::ranges::find(supervisor_->threads(), frame.tid,
                                        [](const auto& t) { return t.thread().home_tid; });
  return thread != supervisor_->threads().end() && thread->state().is(RunState::kRunning) &&
         !waiting_.contains(frame.tid) &&
         journal_.times().since_last(frame.tid).count() < frame.value;
}

// By now home may know a mapped file's content by another number, or by none.
Status Replay::feed_frame(const JournalEntry& entry) {
  DROVER_TRY(Frame frame, journal_.frame_at(entry.key));
  // The call may have been another thread's.
  if (frame.type == type(FrameType::kReply) && frame.payload.size() >= sizeof entry.tid)
    std::memcpy(frame.payload.data(), &entry.tid, sizeof entry.tid);
  DROVER_CHECK(supervisor_->on_frame(frame));
  auto& asks = answers_.content_asks();
  for (; !asks.empty(); asks.pop_front()) {
    DROVER_TRY(const ContentOffer offer, ContentOffer::decode(frame.payload));
    DROVER_TRY(const ContentAsked asked, ContentAsked::decode(asks.front()));
    const OutputOrigin origin{OutputOrigin::kContent, asked.offset, offer.contents.at(0).key};
    DROVER_TRY(const Bytes bytes, journal_.read(origin, asked.size));
    WireWriter piece;
    piece.record(ContentPiece{asked.index, 0, asked.offset});
    piece.raw(bytes);
    DROVER_CHECK(supervisor_->on_frame({type(FrameType::kContent), piece.take()}));
  }
  return {};
}

Status Replay::wait(const OwnedFd& children) {
  std::array<pollfd, 3> ready{{{supervisor_->frozen() ? -1 : body_.listener.get(), POLLIN, 0},
                               {children.get(), POLLIN, 0},
                               {home_.poll_fd(), POLLIN, 0}}};
  if (ppoll(ready.data(), ready.size(), waiting_.empty() ? &kLongLook : &kBriefLook, nullptr) == 0)
    return give_way();
  if (ready[2].revents != 0) {
    const auto said = home_.receive();
    if (!said || *said) return refusal("the home node has given up the replay");
  }
  if (ready[1].revents != 0) {
    take_signals(children.get());
    DROVER_CHECK(supervisor_->look());
  }
  if ((ready[0].revents & POLLIN) != 0) DROVER_CHECK(take_call());
  const bool is_polled = Clock::now() - std::max(taken_at_, gave_way_at_) > kLongestPolling;
  return is_polled && !has_next_call() ? give_way() : Status{};
}

/// Whether the next entry may be just about to be taken.
bool Replay::has_next_call() const {
  if (journal_.entries().empty()) return true;
  const JournalEntry& next = journal_.entries().front();
  const auto call = waiting_.find(next.tid);
  return call != waiting_.end() && (next.is_reading() || !call->second.reading);
}

Status Replay::take_call() {
  DROVER_TRY(const auto call, supervisor_->receive_call());
  const ThreadSupervisor* const caller = call ? supervisor_->caller_of(*call) : nullptr;
  if (caller == nullptr) return {};
  if (!caller->is_journaled(call->data)) return supervisor_->dispatch(*call);
  waiting_[caller->thread().home_tid] = describe(*call, caller->thread());
  return {};
}

bool Replay::is_stalled() const {
  if (journal_.entries().front().kind == Kind::kFrame) return false;
  return std::ranges::all_of(supervisor_->threads(), [this](ThreadSupervisor& thread) {
    if (thread.vfork().has_child() || thread.fork().has_child()) return false;
    return !thread.state().is(RunState::kRunning) || waiting_.contains(thread.thread().home_tid) ||
           waits_in_futex(thread.thread().tid);
  });
}

// Nothing has happened for a moment. Readings that are not in the journal are answered only now, or
// a timer whose time has long come would spin. If all threads wait, a reading that is not made is
// given up, or one is answered before its turn.
Status Replay::give_way() {
  std::vector<std::int32_t> unrecorded, early;
  for (const auto& [tid, call] : waiting_)
    if (can_answer_out_of_turn(call))
      (awaits_turn(tid, *call.reading) ? early : unrecorded).push_back(tid);
  stalls_in_row_ = is_stalled() ? stalls_in_row_ + 1 : 0;
  DROVER_TRY(const bool is_reassigned, stalls_in_row_ > 0 ? let_other_thread_step() : false);
  if (is_reassigned) return {};
  if (stalls_in_row_ > kLongStall) answers_.let_time_pass();
  if (stalls_in_row_ > 0 && (++stalls_ % kStallsBeforeSkip == 0 || unrecorded.empty())) {
    if (journal_.entries().front().is_reading())
      skip_readings();
    else
      unrecorded.insert(unrecorded.end(), early.begin(), early.end());
  }
  for (const std::int32_t tid : unrecorded) DROVER_CHECK(dispatch(tid));
  gave_way_at_ = Clock::now();
  return {};
}

// Which thread of a pool loads a class or prints a result is chance, and the same to P.
Result<bool> Replay::let_other_thread_step() {
  const JournalEntry& next = journal_.entries().front();
  for (const auto& [tid, call] : waiting_) {
    if (!next.is_step() || call.transfer != next.key || answers_.requests_of(tid) > 0) continue;
    const JournalEntry* const own = journal_.next_step(tid);
    if (own == nullptr || own->key != next.key || stalls_in_row_ > kLongStall)
      return journal_.reassign_call(tid);
  }
  return false;
}

// A thread that makes no more calls is not held for long. It may be a runtime's compiler, without
// which the others take fifty times as long.
bool Replay::awaits_turn(std::int32_t tid, std::uint64_t reading) const {
  constexpr std::chrono::milliseconds kLongestTurn{50};
  return is_reading_ahead(tid, reading) &&
         (Clock::now() - taken_at_ < kLongestTurn || journal_.next_step(tid) != nullptr);
}

// To give one up wakes no thread, so the next ones of sleeping threads would not be made either.
void Replay::skip_readings() {
  const auto& entries = journal_.entries();
  do journal_.take();
  while (!entries.empty() && entries.front().is_reading() &&
         !waiting_.contains(entries.front().tid));
}

bool Replay::can_answer_out_of_turn(const WaitingCall& call) const {
  return call.reading && (call.is_of_clock || journal_.nearest_reading(*call.reading) != nullptr);
}

Status Replay::check_limits() {
  constexpr std::size_t kMostRequestsAhead = 4096;
  const auto now = Clock::now();
  if (std::exchange(taken_, journal_.taken()) != journal_.taken()) {
    stalls_ = stalls_in_row_ = extra_readings_ = 0;
    taken_at_ = now;
  }
  if (stalls_ > kMostStalls || answers_.requests().size() > kMostRequestsAhead) return diverged();
  if (now - limits_checked_ < kKeepalivePeriod) return {};
  limits_checked_ = now;
  const auto used = cpu_time_of_process(body_.pid);
  const bool is_late =
      (used && std::chrono::seconds(used->runtime / std::nano::den) > order_.most_cpu_time()) ||
      now - began_ > order_.longest_replay();
  return is_late ? diverged() : Status{};
}

Replay::WaitingCall Replay::describe(const seccomp_notif& call, const BodyThread& caller) const {
  const std::optional<int> hooked = body_.vdso_hooks.call_of(call.data);
  const CallArguments arguments = notified_arguments(call.data);
  const HeldCall held{hooked.value_or(call.data.nr), arguments, caller};
  if (hooked && classify_call(held.number, arguments, body_.home_pid) == CallClass::kLocal)
    return {call, site_of_reading(held.number, arguments), true};
  CallRequest room;
  if (held.number == SYS_openat)
    return {.notification = call, .opening = digest_of_call(body_.memory, held, room)};
  if (body_.threads.size() > 1 && (held.number == SYS_pread64 || held.number == SYS_write))
    return {.notification = call, .transfer = digest_of_call(body_.memory, held, room)};
  if (!subject_of_reading(held, body_.home_pid)) return {call};
  return {call, key_of_reading(body_, held, digest_of_call(body_.memory, held, room))};
}

/// Before the thread's next step.
bool Replay::is_reading_ahead(std::int32_t tid, std::uint64_t key) const {
  const auto found = std::ranges::find_if(journal_.entries(), [&](const JournalEntry& entry) {
    return entry.tid == tid && (entry.is_step() || (entry.is_reading() && entry.key == key));
  });
  return found != journal_.entries().end() && found->is_reading();
}

void Replay::log_divergence() const {
  if (journal_.entries().empty()) return;
  const JournalEntry& next = journal_.entries().front();
  log_info("replay: stopped at entry {} (kind {}, thread {}); the last call was {}",
           journal_.taken(), static_cast<int>(next.kind), next.tid, syscall_name(last_call_));
  for (const auto& [tid, call] : waiting_)
    log_debug("replay: thread {} waits in {}", tid, syscall_name(call.notification.data.nr));
}

}  // namespace drover

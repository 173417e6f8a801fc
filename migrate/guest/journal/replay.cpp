#include "migrate/guest/journal/replay.h"

#include <poll.h>

#include <algorithm>
#include <cstring>
#include <thread>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/log.h"
#include "common/process/tracing/changed_threads.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"

namespace drover {
namespace {

/// The threads are looked at after a quarter of the time in which nothing has happened, within
/// these.
constexpr std::chrono::nanoseconds kBriefLook{20'000}, kLongLook{1'000'000};
/// Looks that have found all threads asleep, and nothing to be done about it: about a second's
/// worth.
constexpr int kMostStalls = 1000;

/// Whether a wait may stand for a recorded one, whose timeout came from another reading of the
/// clock.
bool is_like_recorded_wait(const Body& body, const WaitingCall& call, const JournalEntry& request) {
  constexpr int kMostDifferenceMs = 20;
  const seccomp_data& data = call.notification.data;
  if (const auto recorded = request.requested<SleepCall>()) {
    // If home is still in the recorded one, that must not end too early.
    const auto made = SleepCall::of(body, data.nr, notified_arguments(data));
    return made && made->is_like(*recorded) &&
           made->until_ns <=
               std::max(recorded->until_ns, now_in_body(body, *made->timeout().until));
  }
  const auto made = call.poll(), recorded = request.requested<PollCall>();
  return made && recorded && made->key() == recorded->key() && made->timeout_ms > 0 &&
         recorded->timeout_ms > 0 &&
         std::abs(made->timeout_ms - recorded->timeout_ms) <= kMostDifferenceMs;
}

bool repeats_request(const ReplayedAnswers::Request& made, const JournalEntry& recorded) {
  const bool has_same_inputs = made.type == type(FrameType::kAccess) && recorded.value != 0 &&
                               made.entry.value == recorded.value;
  return (recorded.kind == JournalEntry::Kind::kRequest ||
          recorded.kind == JournalEntry::Kind::kAccess) &&
         (made.entry.key == recorded.key || has_same_inputs);
}

CpuAccount later_account(const CpuAccount& one, const CpuAccount& other) {
  return {
      later(one.used, other.used),
      {std::max(one.shown.user, other.shown.user), std::max(one.shown.system, other.shown.system)}};
}

}  // namespace

Replay::Replay(Body& body, MappedAway& files, SecureChannel& home, const ProtectOrder& order)
    : body_(body), files_(files), home_(home), order_(order), clock_(body.image_time_ns, {}) {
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
  DROVER_CHECK(start());
  for (;;) {
    keep_alive();
    DROVER_CHECK(alive());
    DROVER_CHECK(journal_.fill());
    if (supervisor.ended()) return process_gone("it was killed during the replay");
    const bool is_over = journal_.entries().empty();
    // The program's clocks are the node's from now on, and must not step back.
    if (is_over && clock_.now() + ClockPage::kLeadNs <= now_in_body(body_, CLOCK_MONOTONIC))
      return answers_.counter().check_work_done(clock_.recorded_ns());
    if (is_over) std::this_thread::sleep_for(kLongLook);
    Status outcome = is_over ? Status{} : take_turn(children);
    if (outcome) outcome = check_limits();
    if (outcome) continue;
    log_divergence();
    return outcome;
  }
}

Status Replay::start() {
  own_cpu_at_start_ns_ = now_ns(CLOCK_PROCESS_CPUTIME_ID);
  threads_.emplace(body_, *supervisor_, answers_, clock_);
  scheduler_.emplace(body_, journal_, answers_, clock_, *threads_);
  DROVER_CHECK(journal_.fill());
  const auto& entries = journal_.entries();
  const auto mark = std::ranges::find(entries, Kind::kTime, &JournalEntry::kind);
  const auto recorded =
      mark != entries.end() ? record_at<ClockDistances>(mark->data) : std::nullopt;
  const ClockDistances distances = recorded.value_or(clock_distances(body_));
  clock_ = ReplayClock(body_.image_time_ns, distances, cpu_ns_of(body_));
  if (body_.vdso_hooks.has_clocks()) {
    DROVER_CHECK(body_.vdso_hooks.read_clocks_from(body_.memory, ClockPage::in(body_.scratch)));
    if (journal_.has_marks()) DROVER_CHECK(body_.instruction_traps.trap_counter_in_replay(body_));
  }
  return supervisor_->run();
}

Status Replay::take_turn(const OwnedFd& children) {
  Result<bool> went_on = step();
  if (went_on && !*went_on) went_on = scheduler_->serve();
  if (went_on && !*went_on) went_on = wait(children);
  if (!went_on) return went_on.error();
  if (*went_on) went_on_at_ = Clock::now(), stalls_ = 0;
  return threads_->publish_time();
}

Status Replay::hand_over() {
  DROVER_CHECK(body_.memory.write_record(ClockPage::in(body_.scratch), std::int64_t{0}));
  if (answers_.has_drawn()) body_.journal->note_doubt(Doubt::kInstructions);
  CpuAccounts threads = body_.cpu.threads(body_);
  for (auto& [tid, account] : threads) account = later_account(account, cpu_[tid]);
  body_.cpu = BodyCpu(body_, later_account(body_.cpu.process(body_), cpu_[0]), threads);
  body_.last_mapping.reset();
  supervisor_->add_shortcuts();
  for (const auto& request : answers_.requests())
    DROVER_CHECK(home_.send(request.type, request.head, request.body));
  DROVER_CHECK(threads_->release());
  return clock_.is_published() ? supervisor_->unhook_clocks() : Status{};
}

Result<bool> Replay::step() {
  const JournalEntry& next = journal_.entries().front();
  if (skips_rest_ && (next.kind == Kind::kTime || next.is_reading())) {
    journal_.take();
    return true;
  }
  switch (next.kind) {
    case Kind::kRequest:
    case Kind::kAnswer:
    case Kind::kAccess:
    case Kind::kMappedAgain:
      return step_in_thread(next);
    case Kind::kClock:
    case Kind::kReading:
      return step_to_reading(next);
    case Kind::kPoll:
      return next.is_reading() ? step_to_reading(next) : step_in_thread(next);
    case Kind::kTime:
      // Most programs have one thread, which waits for what follows the mark.
      if (body_.threads.size() > 1 ||
          (threads_->calls().empty() &&
           !supervisor_->threads().front().state().depends_on_home()) ||
          std::ranges::any_of(threads_->calls(), [&](const auto& call) {
            return scheduler_->is_extra(call.first, call.second);
          }))
        return false;
      journal_.take();
      return true;
    case Kind::kFrame:
      if (is_too_early(next)) return false;
      DROVER_CHECK(feed_frame(journal_.take()));
      return true;
    case Kind::kInstruction:
      if (awaits_instruction()) return false;
      journal_.take();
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
  const WaitingCall* const call = threads_->call_of(next.tid);
  // A handler's mask is told before its first call.
  if (next.kind == Kind::kRequest && call != nullptr && !call->is_reading()) {
    DROVER_TRY(ThreadSupervisor* const caller, supervisor_->thread(next.tid));
    DROVER_CHECK(caller->parts().mirror.tell_untold());
  }
  auto& requests = answers_.requests();
  const auto made =
      std::ranges::find(requests, next.tid, [](const auto& r) { return r.entry.tid; });
  if (made == requests.end()) return call != nullptr ? try_call(next, *call) : false;
  if (!repeats_request(*made, next))
    return body_.threads.size() > 1 ? Result<bool>(false) : diverged();  // another one may take it
  if (made->type == type(FrameType::kCall)) {
    DROVER_TRY(ThreadSupervisor* const caller, supervisor_->thread(next.tid));
    caller->parts().call.set_sequence(static_cast<std::uint64_t>(next.value));
  }
  requests.erase(made);
  if (JournalEntry taken = journal_.take(); taken.kind == Kind::kAccess)
    DROVER_CHECK(supervisor_->on_frame({type(FrameType::kAccessed), std::move(taken.data)}));
  return true;
}

// One that is known not to be the step may be an extra one, or another thread's.
Result<bool> Replay::try_call(const JournalEntry& step, const WaitingCall& call) {
  const std::int32_t tid = step.tid;
  DROVER_TRY(const ThreadSupervisor* const caller, supervisor_->thread(tid));
  const bool is_like = is_like_recorded_wait(body_, call, step);
  const std::uint64_t key = step.key;
  const bool is_signaled =
      !caller->parts().signals.undelivered().empty() && step.requested<SignalMask>();
  if (call.kind != WaitingCall::kOther && !is_signaled && !is_like &&
      key != (step.kind == Kind::kPoll ? call.key : call.digest))
    return false;
  DROVER_TRY(const bool is_made, threads_->dispatch(tid));
  if (is_like && caller->state().in_call()) answers_.requests().back().entry.key = key;
  return is_made;
}

Result<bool> Replay::step_to_reading(const JournalEntry& next) {
  const bool is_unread =
      next.kind == Kind::kClock && (clock_.is_published() || !body_.vdso_hooks.has_clocks());
  if (!is_unread && answers_.requests_of(next.tid) == 0) {
    const WaitingCall* const call = threads_->call_of(next.tid);
    if (call == nullptr) return false;
    const auto& timers = threads_->timers();
    const auto timer = timers.find(next.tid);
    if (timer != timers.end() && !timer->second.was_begun) {
      if (timer->second.deadline.earliest <= scheduler_->horizon())
        return false;  // it expires first
    } else if (call->key == next.key &&
               (call->is_reading() || (call->poll() && call->poll()->timeout_ms >= 0))) {
      return threads_->dispatch(next.tid);
    } else if (scheduler_->is_extra(next.tid, *call)) {
      return false;
    }
  }
  journal_.take();
  return true;
}

Status Replay::apply(const JournalEntry& entry) {
  switch (entry.kind) {
    case Kind::kRun:
      return supervisor_->run();
    case Kind::kClocksUnhooked:
      clock_.publish();
      return body_.memory.write_record(
          ClockPage::in(body_.scratch) + offsetof(ClockPage, distances), clock_.distances());
    case Kind::kSleepEnd:
      threads_->set_sleep_end(entry.tid, entry.value);
      return {};
    case Kind::kCpuAccount: {
      DROVER_TRY(const auto account, decode_record<CpuAccount>(entry.data, "journal"));
      if (!is_possible(account)) return malformed("journal: impossible CPU time");
      if (entry.tid == 0 || supervisor_->thread(entry.tid)) cpu_[entry.tid] = account;
      return {};
    }
    case Kind::kCounters: {
      DROVER_TRY(const auto counters, decode_record<ThreadCounters>(entry.data, "journal"));
      DROVER_TRY(ThreadSupervisor* const thread, supervisor_->thread(entry.tid));
      thread->parts().home.set_counters(counters);
      return {};
    }
    case Kind::kBriefMask:
      return {};
    case Kind::kDeclaredAnew:
      return supervisor_->declare_anew();
    default:
      return diverged();
  }
}

// Time stands still for a thread that is slower than the lost one. Otherwise a search that begins
// with a recorded reading of the counter would find its time used up by the work before it.
bool Replay::awaits_instruction() const {
  return body_.instruction_traps.are_set() && !threads_->is_asleep(body_.leader().home_tid);
}

// A signal that has met a running thread comes after as long as it did. Or a program that computes
// until its alarm rings would repeat its requests, and go on without having computed. Marks
// see to most of that.
bool Replay::is_too_early(const JournalEntry& frame) const {
  const auto thread = std::ranges::find(supervisor_->threads(), frame.tid,
                                        [](const auto& t) { return t.thread().home_tid; });
  return thread != supervisor_->threads().end() && thread->state().is(RunState::kRunning) &&
         threads_->call_of(frame.tid) == nullptr &&
         journal_.times().since_last(frame.tid).count() <
             std::min(frame.value, journal_.has_marks() ? JournalEntry::kMarkPeriodNs : INT64_MAX);
}

Status Replay::feed_frame(const JournalEntry& entry) {
  DROVER_TRY(Frame frame, journal_.frame_at(entry.key));
  // The call may have been another thread's.
  if (frame.type == type(FrameType::kReply) && frame.payload.size() >= sizeof entry.tid)
    std::memcpy(frame.payload.data(), &entry.tid, sizeof entry.tid);
  if (frame.type == type(FrameType::kReply)) DROVER_CHECK(threads_->before_reply(frame.payload));
  return answers_.feed(*supervisor_, frame);
}

Result<bool> Replay::wait(const OwnedFd& children) {
  std::array<pollfd, 3> ready{{{supervisor_->frozen() ? -1 : body_.listener.get(), POLLIN, 0},
                               {children.get(), POLLIN, 0},
                               {home_.poll_fd(), POLLIN, 0}}};
  const timespec pause{0,
                       std::clamp((Clock::now() - went_on_at_) / 4, kBriefLook, kLongLook).count()};
  // Threads that make call after call leave no quiet moment.
  constexpr int kMostEvents = 32;
  if (ppoll(ready.data(), ready.size(), &pause, nullptr) == 0 || ++events_ > kMostEvents)
    return look_for_stall();
  if (ready[2].revents != 0) {
    const auto said = home_.receive();
    if (!said || *said) return refusal("the home node has given up the replay");
  }
  if (ready[1].revents != 0) {
    take_signals(children.get());
    DROVER_CHECK(supervisor_->look());
  }
  if ((ready[0].revents & POLLIN) != 0) DROVER_CHECK(threads_->receive());
  return true;
}

Result<bool> Replay::look_for_stall() {
  constexpr int kStallsBetweenQuestions = 100;
  const bool is_stalled = threads_->are_all_asleep();
  Result<bool> went_on = false;
  // A signal comes by itself.
  if (journal_.entries().front().kind != Kind::kFrame) {
    went_on = is_stalled ? scheduler_->resolve_stall() : scheduler_->resolve_delay();
    if (is_stalled && ++stalls_ % kStallsBetweenQuestions == 0) journal_.settle_last_polls();
  }
  events_ = 0;
  return went_on;
}

// A single thread with recorded inputs goes the same way however slow its node is.
Status Replay::check_limits() {
  constexpr std::size_t kMostRequestsAhead = 4096;
  const bool has_own_timeouts = !body_.vdso_hooks.has_clocks();
  if (stalls_ > kMostStalls * (has_own_timeouts ? 3 : 1) ||
      answers_.requests().size() > kMostRequestsAhead)
    return diverged();
  const auto now = Clock::now();
  if (now - limits_checked_ < kKeepalivePeriod) return {};
  limits_checked_ = now;
  const bool may_stray = body_.threads.size() > 1 || clock_.is_published() || answers_.has_drawn();
  const auto most_cpu_time = order_.most_cpu_time() / (may_stray ? 3 : 1);
  // Many threads that sleep briefly use our CPU time, and hardly any of their own.
  const bool is_laborious =
      body_.threads.size() > 1 &&
      std::chrono::nanoseconds(now_ns(CLOCK_PROCESS_CPUTIME_ID) - own_cpu_at_start_ns_) >
          most_cpu_time + std::chrono::seconds(order_.seconds) / 4;
  const bool is_late = (may_stray && is_stuck()) || is_laborious ||
                       std::chrono::seconds(cpu_ns_of(body_) / std::nano::den) > most_cpu_time ||
                       now - began_ > order_.longest_replay();
  // Behind the last step nothing has to be repeated.
  const bool may_skip = is_late && !journal_.has_steps() && !std::exchange(skips_rest_, true);
  return is_late && !may_skip ? diverged() : Status{};
}

/// Whether nothing has happened for long, or one entry has taken far more CPU time than all before
/// it had. Ours counts too: threads that signal each other without end use little of their own.
bool Replay::is_stuck() {
  constexpr std::chrono::seconds kLongestIdle{15};
  const std::int64_t before_ns = std::exchange(body_cpu_ns_, cpu_ns_of(body_));
  const std::int64_t used_ns = body_cpu_ns_ + now_ns(CLOCK_PROCESS_CPUTIME_ID);
  const auto& entries = journal_.entries();
  const bool has_taken = std::exchange(taken_, journal_.taken()) != journal_.taken();
  idle_checks_ = has_taken || body_cpu_ns_ != before_ns ? 0 : idle_checks_ + 1;
  if (has_taken) cpu_at_taken_ns_ = used_ns;
  if (entries.empty() || !journal_.has_marks()) return false;
  const auto ahead_ns =
      static_cast<std::int64_t>(entries.front().kind == Kind::kTime ? entries.front().key : 0);
  return idle_checks_ * kKeepalivePeriod > kLongestIdle ||
         (used_ns - cpu_at_taken_ns_) / 3 > clock_.recorded_ns() + ahead_ns + std::nano::den;
}

void Replay::log_divergence() {
  if (journal_.entries().empty()) return;
  const JournalEntry& next = journal_.entries().front();
  log_info("replay: stopped at entry {} (kind {}, thread {}); the last call was {}",
           journal_.taken(), static_cast<int>(next.kind), next.tid,
           syscall_name(threads_->last_call()));
  for (const auto& request : answers_.requests())
    log_debug("replay: thread {} has sent a frame of type {}", request.entry.tid, request.type);
  for (const auto& [tid, timer] : threads_->timers())
    log_debug("replay: thread {} waits for {} us more", tid,
              (timer.deadline.due - clock_.now()) / 1000);
  for (const auto& [tid, call] : threads_->calls())
    log_debug("replay: thread {} waits in {}", tid, syscall_name(call.notification.data.nr));
}

}  // namespace drover

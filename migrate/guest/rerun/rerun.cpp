#include "migrate/guest/rerun/rerun.h"

#include <poll.h>

#include <algorithm>
#include <thread>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/log.h"
#include "common/process/tracing/changed_threads.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"

namespace drover {

Rerun::Rerun(Body& body, MappedAway& mapped, SecureChannel& home, const ProtectOrder& order)
    : body_(body), mapped_(mapped), home_(home), order_(order), timeouts_(body.image_time_ns, {}) {
  body.journal = &answers_;
  home.set_tap(&answers_);
}

Rerun::~Rerun() {
  body_.journal = nullptr;
  home_.set_tap(nullptr);
}

Status Rerun::run(const Departure::Parts& parts, const OwnedFd& children,
                  const std::function<Status()>& caught_up) {
  supervisor_ = parts.supervisor;
  DROVER_CHECK(read_journal());
  DROVER_CHECK(start());
  while (!is_complete()) {
    keep_alive();
    DROVER_CHECK(parts.alive());
    if (supervisor_->ended()) return process_gone("it was killed during the replay");
    Status outcome = take_turn(children);
    if (outcome) outcome = check_limits();
    if (outcome) continue;
    log_divergence();
    return outcome;
  }
  DROVER_CHECK(answers_.counter().check_work_done(clock_->recorded_cpu_ns()));
  DROVER_CHECK(caught_up());
  return send_outcome(parts);
}

Status Rerun::read_journal() {
  Bytes described;
  for (bool has_more = true; has_more;) {
    DROVER_TRY(const Bytes part,
               journal_.fetch({StoredAsked::kFacts, StoredAsked::kMostBytes, described.size()}));
    described.append_range(part);
    has_more = part.size() == StoredAsked::kMostBytes;
  }
  DROVER_TRY(ProcessFacts facts, ProcessFacts::decode(described));
  process_.emplace(body_, home_, std::move(facts));
  RecordedRun::Start start{body_.home_pid, body_.image_time_ns, {}};
  for (const BodyThread& thread : body_.threads)
    start.blocked[thread.home_tid] = thread.declared_mask & ~thread.blocked_by_handlers;
  DROVER_TRY(run_, RecordedRun::read(journal_, std::move(start), order_.position,
                                     process_->facts().position));
  DROVER_CHECK(files_.emplace(run_, *process_, journal_).classify());
  answers_.use(obligations_.emplace(run_, *files_, *process_, journal_));
  return obligations_->collect();
}

// The body reads its clocks from the page, since no reading has to be repeated.
Status Rerun::start() {
  own_cpu_at_start_ns_ = now_ns(CLOCK_PROCESS_CPUTIME_ID);
  timeouts_ = ReplayClock(body_.image_time_ns, run_.distances.value_or(clock_distances(body_)));
  clock_.emplace(timeouts_, run_.marks, cpu_ns_of(body_));
  calls_.emplace(*obligations_, *files_, *process_, journal_, *clock_);
  waiting_.emplace(body_, *supervisor_, answers_, timeouts_);
  threads_.emplace(RerunThreads::Parts{body_, *supervisor_, mapped_, journal_, answers_, *waiting_,
                                       timeouts_, *clock_, *process_, *obligations_, *calls_});
  if (body_.vdso_hooks.has_clocks()) {
    const ForeignAddress page = ClockPage::in(body_.scratch);
    DROVER_CHECK(body_.vdso_hooks.read_clocks_from(body_.memory, page));
    DROVER_CHECK(
        body_.memory.write_record(page + offsetof(ClockPage, distances), timeouts_.distances()));
    timeouts_.publish();
    DROVER_CHECK(waiting_->publish_time());
    if (journal_.has_marks()) DROVER_CHECK(body_.instruction_traps.trap_counter_in_replay(body_));
  }
  return threads_->start();
}

Status Rerun::take_turn(const OwnedFd& children) {
  clock_->note_work(cpu_ns_of(body_), time_of_first_obligation());
  DROVER_CHECK(waiting_->publish_time());
  DROVER_TRY(const bool has_served, threads_->serve(/*is_stalled=*/false));
  DROVER_TRY(const bool has_expired, expire_timers());
  bool went_on = has_served || has_expired;
  if (!went_on) {
    DROVER_TRY(went_on, wait(children));
  }
  if (!went_on) return {};
  went_on_at_ = Clock::now();
  stuck_since_.reset();
  return {};
}

Result<bool> Rerun::expire_timers() {
  std::vector<std::int32_t> due;
  for (const auto& [tid, timer] : waiting_->timers())
    if (timer.deadline.due <= clock_->now()) due.push_back(tid);
  for (const std::int32_t tid : due) DROVER_CHECK(waiting_->expire(tid));
  return !due.empty();
}

Result<bool> Rerun::wait(const OwnedFd& children) {
  constexpr std::chrono::nanoseconds kShortest{20'000}, kLongest{1'000'000};
  // Threads that make call after call leave no quiet moment.
  constexpr int kMostEvents = 32;
  std::array<pollfd, 3> ready{{{supervisor_->frozen() ? -1 : body_.listener.get(), POLLIN, 0},
                               {children.get(), POLLIN, 0},
                               {home_.poll_fd(), POLLIN, 0}}};
  const timespec pause{0,
                       std::clamp((Clock::now() - went_on_at_) / 4, kShortest, kLongest).count()};
  if (ppoll(ready.data(), ready.size(), &pause, nullptr) == 0 || ++events_ > kMostEvents) {
    events_ = 0;
    const auto runs_child = [](const ThreadSupervisor& thread) {
      return thread.parts().has_child() && !thread.awaits_home();
    };
    const bool is_stalled = std::ranges::none_of(supervisor_->threads(), runs_child) &&
                            waiting_->are_all_asleep_but_children();
    return is_stalled ? resolve_stall() : false;
  }
  if (ready[2].revents != 0) {
    const auto said = home_.receive();
    if (!said || *said) return refusal("the home node has given up the replay");
  }
  if (ready[1].revents != 0) {
    take_signals(children.get());
    DROVER_CHECK(supervisor_->look());
  }
  if ((ready[0].revents & POLLIN) != 0) DROVER_CHECK(waiting_->receive());
  return true;
}

// Time jumps to whatever is due next. But a rerun rather fails than lets a thread time out on
// another one that it holds.
Result<bool> Rerun::resolve_stall() {
  constexpr std::int64_t kMostOverrunNs = 250'000'000, kMostIdleOverrunNs = 10'000'000'000;
  DROVER_TRY(const bool has_served, threads_->serve(/*is_stalled=*/true));
  if (has_served) return true;
  std::int64_t next = threads_->wakes_at();
  for (const auto& [tid, timer] : waiting_->timers()) next = std::min(next, timer.deadline.due);
  if (clock_->end() > clock_->now()) next = std::min(next, clock_->end());
  const std::int64_t latest =
      obligations_->are_met()
          ? clock_->end() + kMostIdleOverrunNs
          : time_of_first_obligation() +
                (threads_->holds_a_thread() ? kMostOverrunNs : kMostIdleOverrunNs);
  if (next > latest || next <= clock_->now()) {
    if (!stuck_since_) stuck_since_ = Clock::now();
    return false;
  }
  stuck_since_.reset();
  if (next > now_in_body(body_, CLOCK_MONOTONIC) && next > clock_->end()) return false;
  clock_->skip_to(next);
  return true;
}

std::int64_t Rerun::time_of_first_obligation() const {
  return obligations_->are_met() ? INT64_MAX : obligations_->step(obligations_->first()).time_ns;
}

// A thread of the image that has ended since has no counterpart any more.
bool Rerun::has_all_threads_in_p() const {
  return std::ranges::all_of(body_.threads, [this](const BodyThread& thread) {
    return process_->has_thread(thread.home_tid);
  });
}

// What would only be written again need not be taken back, or shown twice.
bool Rerun::is_complete() {
  return obligations_->are_met() && clock_->now() >= clock_->end() && has_all_threads_in_p() &&
         threads_->are_settled() &&
         (stuck_since_ || clock_->has_worked_amply(clock_->recorded_cpu_ns()) ||
          clock_->now() > clock_->end() + std::nano::den || !calls_->is_catching_up());
}

// Many threads that sleep briefly use our CPU time, and hardly any of their own.
Status Rerun::check_limits() const {
  const std::chrono::seconds patience(body_.vdso_hooks.has_clocks() ? 1 : 3);
  const auto most_cpu_time = order_.most_cpu_time() / 2;
  const std::chrono::nanoseconds own_cpu(now_ns(CLOCK_PROCESS_CPUTIME_ID) - own_cpu_at_start_ns_);
  const bool is_late = (stuck_since_ && Clock::now() - *stuck_since_ > patience) ||
                       std::chrono::nanoseconds(cpu_ns_of(body_)) > most_cpu_time ||
                       own_cpu > most_cpu_time + std::chrono::seconds(order_.seconds) / 4 ||
                       Clock::now() - began_ > order_.longest_replay();
  return is_late ? diverged() : Status{};
}

void Rerun::log_divergence() const {
  threads_->log_calls();
  if (obligations_->are_met()) return log_info("rerun: a thread that had ended is still there");
  for (const std::size_t index : std::set{obligations_->first(), obligations_->next_barrier()}) {
    if (index == kNoStep) continue;
    const RecordedStep& step = obligations_->step(index);
    log_info("rerun: step {} of {} is missing (kind {}, thread {}): {}({}) = {}", index,
             run_.steps.size(), static_cast<int>(step.kind), step.tid, syscall_name(step.number()),
             step.call != nullptr ? static_cast<int>(step.call->arguments[0]) : 0, step.result);
  }
}

// The program's clocks are the node's in the image, and must not step back.
Status Rerun::send_outcome(const Departure::Parts& parts) {
  for (const auto& [tid, call] : std::exchange(waiting_->calls(), {}))
    DROVER_CHECK(supervisor_->put_back(call.notification));
  return supervisor_->while_stopped([&]() -> Status {
    for (ThreadSupervisor& thread : supervisor_->threads()) DROVER_CHECK(thread.stop_in_call());
    while (clock_->now() + ClockPage::kLeadNs > now_in_body(body_, CLOCK_MONOTONIC)) {
      keep_alive();
      DROVER_CHECK(parts.alive());
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    return send_image(parts);
  });
}

// Home counts the signals that it has told each thread, and learns the masks and actions anew.
Status Rerun::send_image(const Departure::Parts& parts) {
  using Kind = JournalEntry::Kind;
  RerunEnd end;
  DROVER_CHECK(files_->check_still_unchanged());
  DROVER_CHECK(files_->add_adjustments(end.adjustments));
  calls_->add_adjustments(end);
  WireWriter entries;
  for (const ThreadFacts& thread : process_->facts().threads) {
    if (!supervisor_->thread(thread.tid)) continue;
    end.tids.push_back(thread.tid);
    JournalEntry{Kind::kCounters, thread.tid, 0, 0,
                 encode_record(ThreadCounters{thread.signals_told, thread.signals_told})}
        .encode(entries);
  }
  JournalEntry{Kind::kDeclaredAnew}.encode(entries);

  DROVER_CHECK(home_.send(type(FrameType::kSnapshotBegin), encode_record(SnapshotBegin{})));
  Departure image(parts, PrepareOrder{});
  image.compress_always();
  DROVER_CHECK(image.connect());
  Status shown;
  DROVER_CHECK(image.complete([&](ProcessState& state) {
    auto taken = state.threads.begin();
    for (ThreadSupervisor& thread : supervisor_->threads())
      if (shown) shown = threads_->show_in_image(thread, taken++->registers);
  }));
  if (!shown) return shown;
  const Bytes contents = ContentOffer{0, parts.hosted->contents.all}.encode();
  DROVER_CHECK(home_.send(type(FrameType::kSnapshotEnd),
                          SnapshotEnd{{}, 0, contents, entries.data()}.encode()));
  return home_.send(type(FrameType::kRerunEnd), end.encode());
}

}  // namespace drover

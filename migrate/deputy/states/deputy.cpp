#include "migrate/deputy/states/deputy.h"

#include <sys/signalfd.h>

#include "common/cgroup.h"
#include "common/crash_report.h"
#include "common/keepalive.h"
#include "common/local/messages.h"
#include "common/process/tracing/changed_threads.h"
#include "common/process/tracing/taken_child_signal.h"
#include "common/process/tracing/thaw.h"
#include "common/process/tracing/tracer.h"
#include "common/process/user_thread.h"
#include "common/signal_set.h"
#include "migrate/deputy/protection/room_for_calls.h"
#include "migrate/process_status.h"
#include "remote-syscall/seccomp/filtered_calls.h"

namespace drover {
namespace {

/// For a migrated that is being started again to hear how it ended.
constexpr std::chrono::seconds kLastWordsPatience{30};
constexpr std::chrono::milliseconds kTermCheckPeriod{500};

Protection::Need need_of(const order::Outbound& order) {
  if (order.needs_protection()) return Protection::Need::kIfInDoubt;
  return order.avoids_risk() ? Protection::Need::kIfBeyondRecovery : Protection::Need::kNever;
}

SpoolDirectory spool_of(const order::Outbound& order) {
  const auto process = read_process(order.pid());  // without it, the move fails
  return {order.spool_directory(), order.spool_bytes(), process ? process->owner() : 0,
          order.pid()};
}

}  // namespace

int Deputy::run() {
  // What ends a job, or all processes, must not end its deputy first: the job would die with it,
  // without its handler. Those that are ours are read from a descriptor.
  block_outside_signals();
  int status = 1;
  as_tracer([&] { status = hold(); });
  if (once_free_) once_free_();
  if (link_) link_->trace().note_exceptions();
  await_last_words_heard();
  return status;
}

void Deputy::as_tracer(const std::function<void()>& work) {
  run_as_tracer([&] {
    const Keepalive keepalive([this] {
      if (!state_) return;
      reports_->alive();
      if (process_) process_->stay_in_touch();
      if (protection_) protection_->end_turn_if_over();
      state_->on_keepalive();
      home_.debug.refresh();
      link_->trace().note_exceptions();
    });
    const ThawWaiter thaw([this] {
      return state_ ? state_->wait_while_frozen(DeputyState::IfLost::kWait) : Status{};
    });
    const TakenChildSignal taken;
    work();
  });
}

Result<ReadFilters> Deputy::await_filters() {
  if (!seccomp_reader_) return ReadFilters();
  return receive_filters(LocalSocket(std::move(seccomp_reader_)));
}

Status Deputy::begin_to_serve(std::unique_ptr<AwayProcess> away) {
  process_.emplace(std::move(away), *link_, [this] { ready_.work = true; });
  user_thread::allow_long_waits(true);
  if (!allows_shortcuts(process_->away().filters)) {
    server().leave_files_to_process();
  } else if (!first_order_.synchronous()) {
    server().allow_shortcuts();
    server().answer_ahead(settled_, std::move(home_.lookup_orders));
  }
  // The server speaks only when it kills the process or has lost its output.
  server().tell_user_by([this](const std::string& text) {
    log_error("job {}: {}", link_->job(), text);
    reports_->tell_user(text);
    reports_->lost();
  });
  if (protection_) begin_to_protect();
  return process_->begin();
}

void Deputy::begin_to_protect() {
  protection_->note_departure(process_->away(), server().descriptors());
  server().observe_calls(protection_->effects());
  server().before_calls(
      std::bind_front(&RoomForCalls::before, RoomForCalls(protection_->directory(), pid())));
  process_->protect_by(*protection_);
  settled_.on_digest([this](const Sha256Digest& digest, const OwnedFd& file, std::uint64_t size) {
    protection_->pin(digest, size, [&](std::span<std::byte> into) {
      return pread(file.get(), into.data(), size, 0) < 0 ? errno_error("read") : Status{};
    });
  });
  recovery_.emplace(*protection_, *link_, *process_, *reports_);
}

void Deputy::count(order::Counters& counters) const {
  counters.set_waiting(memory_wait_.reason());
  if (process_) process_->count(counters);
  if (!recovery_) return;
  counters.set_unprotected_why(recovery_->why_unprotected());
  counters.set_is_protected(counters.unprotected_why().empty());
  counters.set_recovering(recovery_->is_under_way());
  counters.set_recoveries(recovery_->count());
  counters.set_snapshots(protection_->snapshots());
}

// One that can resume at home gains little by waiting.
Status Deputy::check_hold() {
  const bool can_resume = process_ && process_->can_resume();
  return link_->check_hold(LinkClock::Millis(can_resume ? 0 : first_order_.hold_ms()));
}

Status Deputy::beat() {
  DROVER_CHECK(check_hold());
  reports_->silence();
  reports_->stop(server().stopped());
  link_->channel().allow_stall(link_->hold_left());
  keep_alive();
  if (!link_->is_heartbeat_due()) return {};
  niceness_.follow(pid());
  DROVER_CHECK(server().tell_of_changes());
  return link_->say_alive();
}

void Deputy::note_bytes_of_base(std::uint64_t bytes) {
  bytes_of_base_ = bytes;
  if (bytes > 0) note_reported_size(0);
}

// Only the first body maps the base.
void Deputy::note_reported_size(std::uint64_t bytes) {
  room_.note_reported_size(bytes + (link_->epoch() == first_order_.epoch() ? bytes_of_base_ : 0));
}

std::optional<Deputy::Order> Deputy::receive_order() {
  auto received = await_order(kNoWait);
  if (!received || !*received) return std::nullopt;
  const order::DeputyOrder& order = (*received)->what;
  if (order.has_body_size()) note_reported_size(order.body_size().bytes());
  if (order.has_pause() && order.pause().epoch() == link_->epoch()) memory_wait_.pause();
  if (order.has_recover() && recovery_)
    recovery_->take_place(order.recover(), std::move((*received)->fds));
  return order.has_body_size() || order.has_pause() || order.has_recover() ? std::nullopt
                                                                           : *std::move(received);
}

int Deputy::hold() {
  std::optional<EarlyStop> early_stop;
  auto first = await_order(std::chrono::seconds(60));
  if (first && *first && (*first)->what.has_stop_early()) {
    const pid_t pid = (*first)->what.stop_early().pid();
    pollfd more{control_.fd(), POLLIN, 0};
    const bool is_too_late = poll(&more, 1, 0) > 0 && (more.revents & POLLHUP) != 0;
    if (!is_too_late && !is_frozen(pid)) early_stop.emplace(pid);
    first = await_order(EarlyStop::kLongest);
  }
  if (first && !*first) return 0;  // started ahead, and not needed
  if (!first || !(*first)->what.has_outbound() || (*first)->fds.size() < 2) {
    log_error("the first command from migrated is not Outbound");
    return 1;
  }
  control_.keep(std::move((*first)->fds[1]));
  if ((*first)->what.outbound().has_family() && (*first)->fds.size() > 2) {
    family_file_ = std::move((*first)->fds.back());
    (*first)->fds.pop_back();
  }
  if ((*first)->fds.size() > 2) seccomp_reader_ = std::move((*first)->fds[2]);
  first_order_ = (*first)->what.outbound();
  user_thread::allow_long_waits(false);
  home_.digests.use_for(pid());
  room_ = HomeRoom(first_order_.claims_file(), pid());
  link_.emplace(clock_, first_order_.job(), first_order_.target(), first_order_.epoch(),
                std::clamp(LinkClock::Millis(first_order_.lease_ms()), kLease, kLongestLease));
  const StandardError original{first_order_.stderr_file(), first_order_.stderr_is_output_too()};
  reports_.emplace(control_, *link_, NoticeTarget{pid(), first_order_.first_pid(), original},
                   home_.name, [this](order::Counters& counters) { count(counters); });
  if (!first_order_.spool_directory().empty())
    protection_.emplace(spool_of(first_order_), *link_, need_of(first_order_));
  state_ = leave_home(*this, std::move((*first)->fds.front()), early_stop);
  const bool has_left = follow(state_->take_turn());

  const sigset_t ours = signal_set({SIGCHLD, CpuAlarm::signal()});
  const OwnedFd children(signalfd(-1, &ours, SFD_CLOEXEC | SFD_NONBLOCK));
  if (!children && !state_->is_last()) follow(end_as_lost(*this, errno_error("watch the process")));
  while (!state_->is_last())
    if (follow(state_->take_turn()) && !state_->is_last())
      follow(wait_for_anything(children.get()));
  room_.end();
  return has_left ? 0 : 1;
}

/// Nothing if migrated has hung up.
Result<std::optional<Deputy::Order>> Deputy::await_order(std::chrono::milliseconds patience) {
  DROVER_TRY(std::optional<Packet> packet, control_.receive(patience));
  if (!packet) return std::optional<Order>();
  const auto what = decode_message<order::DeputyOrder>(packet->data, "command");
  return std::optional(Order{what ? *what : order::DeputyOrder(), std::move(packet->fds)});
}

/// The only function that changes the state. False if `turn` has failed.
bool Deputy::follow(Turn turn) {
  const bool went = turn.ok();
  while (NextState next = turn ? *std::move(turn) : state_->on_failure(turn.error())) {
    state_->trace_change(next->kind());
    state_ = std::move(next);
    ready_ = {};
    turn = state_->enter();
  }
  return went;
}

Turn Deputy::wait_for_anything(int children) {
  const DeputyState::Wait wait = state_->next_wait();
  const MemoryView* const view = wait.serves ? process_->away().view.get() : nullptr;
  pollfd ready[] = {wait.hears_guest ? link_->to_poll() : pollfd{-1, 0, 0},
                    {control_.fd(), POLLIN, 0},
                    {children, POLLIN, 0},
                    {view ? view->descriptor().get() : -1, POLLIN, 0},
                    {wait.target, POLLIN, 0},
                    {wait.serves ? server().files().lost_readers() : -1, POLLIN, 0}};
  const bool took_signal = TakenChildSignal::take();
  const bool has_work = ready_.work || took_signal || (wait.hears_guest && link_->has_deferred());
  const int n = clock_.poll(ready, has_work ? kNoWait : wait.longest);
  if (n < 0 && errno != EINTR) return errno_error("wait for the process");
  ready_.frames = ready[0].revents != 0;
  ready_.child =
      (ready[2].revents != 0 && take_signals(children) != 0) || took_signal || ready_.child;
  ready_.faults = ready[3].revents != 0;
  if (ready[5].revents != 0) server().files().make_due();
  return ready[1].revents != 0 || wait.has_order ? state_->take_order() : stay();
}

/// The process is free of us, so SIGTERM may end the wait: in a shutdown no migrated will come.
void Deputy::await_last_words_heard() const {
  const auto deadline = clock_.now() + kLastWordsPatience;
  while (control_.unheard() && clock_.now() < deadline) {
    control_.await_heard(kTermCheckPeriod);
    sigset_t pending;
    if (sigpending(&pending) == 0 && sigismember(&pending, SIGTERM) == 1) return;
  }
}

}  // namespace drover

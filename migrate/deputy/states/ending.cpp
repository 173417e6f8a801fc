// How a deputy's work ends: the process is at home, has ended, or has lost its body.
#include <sys/wait.h>
#include <unistd.h>

#include "common/keepalive.h"
#include "common/net/tls_socket.h"
#include "migrate/deputy/states/deputy.h"

namespace drover {
namespace {

/// For a process that has been killed to end.
constexpr std::chrono::seconds kEndPatience{1};
/// For a thread of P that is in a call at home which nothing interrupts.
constexpr std::chrono::seconds kHoldPatience{30};

std::string in_seconds(std::chrono::nanoseconds time) {
  return std::to_string(std::chrono::round<std::chrono::seconds>(time).count()) + " s";
}

/// For what the kernel does to P.
bool happens_within(std::chrono::milliseconds patience, const std::function<bool()>& has_happened) {
  for (const auto deadline = deadline_after(patience); !has_happened(); usleep(10'000))
    if (time_left(deadline).count() == 0) return false;
  return true;
}

/// How P, which is being killed, has ended; nothing if that cannot be known any more.
std::optional<int> await_wait_status(Deputy& deputy) {
  if (deputy.process() && deputy.server().wait_status()) return deputy.server().wait_status();
  // Of the other threads the end is told as well, and theirs first.
  for (;;) {
    int status = 0;
    const pid_t one = waitpid(-1, &status, __WALL);
    if (one < 0 && errno != EINTR) return std::nullopt;
    if (one == deputy.pid() && !WIFSTOPPED(status)) return status;
  }
}

/// False if migrated has not killed the process in all that time.
bool await_end_of_job(Deputy& deputy) {
  constexpr std::chrono::minutes kLongestOutage{10};
  const auto is_killed = [&] { return has_ended(deputy.pid()); };
  return is_killed() || happens_within(kLongestOutage, [&] {
           deputy.reports().lost();
           return happens_within(std::chrono::seconds(1), is_killed);
         });
}

NextState end_with_status(Deputy& deputy, int wait_status) {
  deputy.link().dismiss();
  deputy.reports().ended(wait_status);
  return std::make_unique<DeputyState>(deputy, DeputyState::Kind::kOver);
}

/// Of a process whose memory is kept: waits until nothing of the body can run, with all threads of
/// P stopped, so that its signals wait for it.
class BodyLost final : public DeputyState {
 public:
  BodyLost(Deputy& deputy, Error why, LinkClock::Time ended_by)
      : DeputyState(deputy, Kind::kBodyLost), why_(std::move(why)), ended_by_(ended_by) {}

  Turn enter() override {
    const auto wait = link_.clock().until(ended_by_);
    std::string text =
        link_.node() + ", where the process was running, is lost: " + why_.message() +
        "; the process resumes at home from where it left, losing the work of the last " +
        in_seconds(deputy_.process()->time_away());
    if (wait.count() > 0)
      text += "; waiting " + in_seconds(wait) + " until it can no longer be running there";
    log_error("job {}: {}", link_.job(), text);
    deputy_.reports().inform_user(text);
    deputy_.reports().body_lost(why_, wait);
    static_cast<void>(server_.take_event());  // why it was to come home
    return stay();
  }

  Turn take_turn() override {
    deputy_.ready().work = false;
    if (!is_held_) {
      const Status held = server_.break_off();
      is_held_ = held.ok();
      if (!held && now() >= ended_by_ + kHoldPatience) return held.error();
    }
    keep_alive();
    if (notices_end() || ends_by_signal()) return end_with_status(deputy_, *wait_status_);
    if (!is_held_ || now() < ended_by_) return stay();
    if (const Status back = kept_.put_back(); !back) {
      kept_.give_up(back.error().message());
      return back.error().within("cannot restore the process");
    }
    log_info("job {}: resumes at home from where it left", link_.job());
    return end_at_home(
        deputy_, [&reports = deputy_.reports(), report = report_] { reports.move_ended(report); });
  }

  Wait next_wait() const override {
    constexpr std::chrono::milliseconds kLookPeriod{200};
    const auto left = is_held_ ? link_.clock().until(ended_by_) : kLookPeriod;
    return {.longest = std::min(left, kLookPeriod), .hears_guest = false};
  }

  Turn take_order() override {
    refuse_order(
        try_again("its node " + link_.node() + " is lost; the process is about to resume at home"));
    return stay();
  }

  NextState on_failure(const Error& why) override {
    log_error("job {}: {}", link_.job(), why.message());
    return end_as_lost(deputy_, why_);
  }

 private:
  bool notices_end() {
    const Status looked = server_.look();
    const auto event = server_.take_event();
    if (event && event->kind == HomeEvent::Kind::kEnded) wait_status_ = event->wait_status;
    if (!looked && has_ended(deputy_.pid())) wait_status_ = await_wait_status(deputy_);
    return wait_status_.has_value();
  }

  /// A signal that waits and that the program lets end it does so now, unless P is stopped: then
  /// when it is continued.
  bool ends_by_signal() {
    HollowThread& leader = deputy_.process()->away().threads.front();
    const int fatal = leader.state() == HollowThread::State::kStopped ? kept_.fatal_signal() : 0;
    if (fatal == 0 || leader.inner().pid == 1 || !server_.notice_stop_without_body() ||
        server_.threads().stop_begun())
      return false;
    return leader.begin_to_die(fatal) &&
           happens_within(kStopPatience, [this] { return notices_end(); });
  }

  HomeServer& server_ = deputy_.server();
  KeptProcess& kept_ = *deputy_.process()->kept();
  Error why_;
  MoveReport report_{link_, MoveReason::forced(link_.node() + " is lost: " + why_.message())};
  LinkClock::Time ended_by_;  // nothing of the body can run any more then
  bool is_held_ = false;      // all threads of P are stopped
  std::optional<int> wait_status_;
};

}  // namespace

// After a failure at home, P may not be what the journal says. One that can resume needs no other
// node, and a signal that it took meanwhile would end that.
NextState lose_body(Deputy& deputy, const Error& seen) {
  if (deputy.recovery() == nullptr || !deputy.link().has_failed() || has_ended(deputy.pid()) ||
      deputy.protection()->stored().image() == nullptr || deputy.process()->can_resume())
    return give_up_body(deputy, seen);
  return recover_body(deputy, deputy.link().mark_lost().value_or(seen));
}

NextState give_up_body(Deputy& deputy, const Error& seen) {
  ServedProcess* const process = deputy.process();
  const auto keep = [&](const Frame& frame) {
    if (process) process->server().keep_unread(frame);
  };
  const Error why = deputy.link().unread_failure(keep).value_or(seen);
  // What a thread that is held does not know any more is being killed.
  if (why.code == ESRCH) happens_within(kEndPatience, [&] { return has_ended(deputy.pid()); });
  const bool resumes = !has_ended(deputy.pid()) && process && process->can_resume();
  return resumes ? resume_at_home(deputy, why, /*listens=*/true) : end_as_lost(deputy, why);
}

NextState resume_at_home(Deputy& deputy, const Error& why, bool listens) {
  return std::make_unique<BodyLost>(deputy, why, deputy.link().break_off(listens));
}

NextState end_as_lost(Deputy& deputy, const Error& why) {
  ServedProcess* const process = deputy.process();
  const bool ended = has_ended(deputy.pid());
  std::string text =
      "the process was running on " + deputy.link().node() + ", which is lost: " + why.message();
  const Status recoverable = deputy.recovery() ? deputy.recovery()->check_possible() : Status{};
  if (!recoverable) text += "; it cannot be recovered: " + recoverable.error().message();
  if (process && process->kept() && !process->can_resume())
    text += "; it cannot resume at home: " + process->kept()->why_not();
  if (process && !process->server().finish_writes(/*asks_guest=*/ended))
    text += "; the last of its output may be missing";
  if (!ended) {
    log_error("job {}: {}", deputy.link().job(), text);
    if (!deputy.first_order().ends_with_job() || !await_end_of_job(deputy))
      deputy.reports().tell_user(text);
  }
  kill(deputy.pid(), SIGKILL);
  const std::optional<int> status = await_wait_status(deputy);
  if (ended && status) return end_with_status(deputy, *status);
  deputy.link().channel().abort();  // or the kernel would go on sending heartbeats
  deputy.reports().ended(status.value_or(SIGKILL), text);
  return std::make_unique<DeputyState>(deputy, DeputyState::Kind::kLost);
}

NextState end_at_home(Deputy& deputy, std::function<void()> once_free) {
  deputy.once_free(std::move(once_free));
  return std::make_unique<DeputyState>(deputy, DeputyState::Kind::kHome);
}

NextState end_by(Deputy& deputy, const std::optional<HomeEvent>& event) {
  if (!event || event->kind != HomeEvent::Kind::kEnded) return stay();
  if (!event->executed) return end_with_status(deputy, event->wait_status);
  // P is free of us: the process is at home, and its body is of no use.
  const MoveReport report(deputy.link(), MoveReason::forced(event->words));
  return end_at_home(deputy, [&deputy, report] {
    deputy.reports().move_ended(report);
    deputy.link().dismiss();
  });
}

}  // namespace drover

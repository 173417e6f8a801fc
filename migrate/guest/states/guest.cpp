#include "migrate/guest/states/guest.h"

#include <fmt/format.h>
#include <poll.h>
#include <sys/signalfd.h>

#include <algorithm>
#include <csignal>
#include <cstring>
#include <ctime>
#include <utility>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/log.h"
#include "common/net/silence.h"
#include "common/net/tls_socket.h"
#include "common/process/tracing/changed_threads.h"
#include "common/signal_set.h"
#include "migrate/contentd/cache_server.h"
#include "migrate/guest/arrival/hooked_vdso.h"
#include "migrate/guest/journal/image_relay.h"
#include "migrate/guest/sandbox/map_base.h"
#include "migrate/guest_status.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::seconds kPatience{20};
/// For home's answer to a call, once it has told us to leave.
constexpr std::chrono::milliseconds kFreezePatience{10'000};
constexpr std::size_t kMostPutOff = 4096;

template <std::size_t N>
Result<std::array<std::byte, N>> exact_bytes(const std::string& text, const char* what) {
  std::array<std::byte, N> out;
  if (text.size() != N) return malformed(fmt::format("{} has an invalid length", what));
  std::memcpy(out.data(), text.data(), N);
  return out;
}

Result<HomeCpu> home_cpu_in(const order::HostBody& host) {
  HomeCpu cpu;
  if (!host.state_format().empty()) {
    DROVER_TRY(cpu.format, StateFormat::decode(as_bytes(host.state_format())));
  }
  if (!host.cpuid().empty()) {
    DROVER_TRY(cpu.cpuid, CpuidTable::decode(as_bytes(host.cpuid())));
  }
  cpu.has_more = host.lacks_instructions();
  cpu.is_hidden = host.shows_own_cpu();
  return cpu;
}

Status step_after(const Frame& frame, const MoveTrace& trace) {
  if (frame.type == type(FrameType::kIdentity)) return trace.step("guest.image.place-made");
  if (frame.type == type(FrameType::kLayout)) return trace.step("guest.image.laid-out");
  if (frame.type == type(FrameType::kState)) return trace.step("guest.image.pages-taken");
  return {};
}

OwnedFd child_signals() {
  const sigset_t set = signal_set({SIGCHLD, CpuAlarm::signal()});
  sigprocmask(SIG_BLOCK, &set, nullptr);
  return OwnedFd(signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK));
}

}  // namespace

int Guest::run() {
  const Keepalive keepalive([this] {
    report_state();
    static_cast<void>(stay_in_touch());  // a channel that has failed does so again
    // A send that blocks must not keep the body from being stopped.
    if (home_wait_ && !lease_.check() && !phase_.is(GuestPhase::kLeaving))
      home_->send_without_waiting();
    debug_.refresh();
  });
  Status outcome = start();
  if (outcome) outcome = take_image();
  if (outcome && hosting_.protection && hosting_.protection->replays != 0) outcome = replay();
  if (outcome) outcome = await_commit();
  const bool has_run = outcome.ok();
  if (outcome) outcome = serve();
  end_body();
  phase_.change(GuestPhase::kEnded, trace());
  if (!outcome) log_error("job {}: {}", job_, outcome.error().message());
  say_last(has_run ? FrameType::kEnded : FrameType::kFailed, outcome);
  return outcome ? 0 : 1;
}

void Guest::end_body() {
  alarm_.stop();  // it is killed at once, but may take its time to go
  departure_.reset();
  snapshots_.reset();
  replay_.reset();
  recorder_.reset();
  supervisor_.reset();
  files_.reset();
  body_.reset();
  if (sandbox_) sandbox_->destroy();
}

/// Home may let the process go on where it was: there is no body here any more.
void Guest::say_last(FrameType word, const Status& outcome) {
  if (!home_) return;
  WireWriter w;
  w.text(outcome ? "terminated on request" : outcome.error().message());
  if (home_->send(type(word), w.data())) static_cast<void>(home_->close());
}

Status Guest::start() {
  std::vector<OwnedFd> fds;
  DROVER_TRY(const auto order, next_order(control_, fds, std::chrono::seconds(60)));
  if (!order.has_host_body() || fds.size() < 2 || fds.size() > 3) {
    return malformed("the first command from migrated is not HostBody");
  }
  control_.keep(std::move(fds[1]));
  if (fds.size() == 3) {
    contents_ = std::make_unique<CacheClient>(LocalSocket(std::move(fds[2])));
  } else {
    contents_ = std::make_unique<MemoryStore>();
  }
  const order::HostBody& host = order.host_body();
  hosting_.job_uid = host.job_uid();
  hosting_.job_gid = host.job_gid();
  hosting_.outer_uid = host.outer_uid();
  hosting_.freezable = host.freezable();
  DROVER_TRY(hosting_.home_cpu, home_cpu_in(host));
  job_ = host.job();
  epoch_ = host.epoch();
  debug_.refresh();
  const std::uint32_t protocol = host.protocol();
  DROVER_CHECK(check_spoken(protocol, "its guest supervisor"));
  DROVER_TRY(const ChannelKey key, exact_bytes<32>(host.key(), "channel key"));
  // The deputy may have yet to be started, on a home that is so crowded that it needs this move.
  DROVER_TRY(home_,
             SecureChannel::open(std::move(fds.front()), ChannelRole::kAcceptor, key, kPatience));
  DROVER_CHECK(notice_silence(home_->poll_fd(), kLease));
  home_->speak(protocol);
  const Hello hello{protocol, job_, epoch_};
  DROVER_CHECK(home_->send(type(FrameType::kHello), hello.encode()));
  DROVER_TRY(const Frame frame, home_->receive_within(kHandshakePatience));
  if (frame.type != type(FrameType::kHello))
    return malformed("expected a hello message from the home node");
  DROVER_TRY(const Hello answer, Hello::decode(frame.payload));
  DROVER_CHECK(check_hello(answer, hello, "home"));
  DROVER_CHECK(ask_clocks());
  return trace().step("guest.image.begun");
}

// The body's clocks are set so that they are never behind home's: a sleep that home has timed is
// never seen to end early. They are ahead by at most the quickest of some round trips.
Status Guest::ask_clocks() {
  constexpr int kQuestions = 5;
  constexpr std::int64_t kQuickEnoughNs = 1'000'000;
  std::int64_t quickest = INT64_MAX;
  for (int i = 0; i < kQuestions && quickest > kQuickEnoughNs; ++i) {
    const std::int64_t asked = now_ns(CLOCK_MONOTONIC);
    DROVER_CHECK(home_->send(type(FrameType::kClockAsk), {}));
    DROVER_TRY(const Frame frame, home_->receive_within(kHandshakePatience));
    if (frame.type != type(FrameType::kClockTell))
      return malformed("expected a clock reading from the home node");
    DROVER_TRY(const auto home, ClockReading::decode(frame.payload));
    const std::int64_t now = now_ns(CLOCK_MONOTONIC);
    if (now - asked >= quickest) continue;
    quickest = now - asked;
    hosting_.home_ahead.monotonic_ns = home.monotonic_ns + quickest - now;
    hosting_.home_ahead.boottime_ns = home.boottime_ns + quickest - now_ns(CLOCK_BOOTTIME);
  }
  return home_->send(type(FrameType::kClockDone), {});
}

Status Guest::take_image() {
  phase_.change(GuestPhase::kTakingImage, trace());
  if (!sandbox_) return sandbox_.error();
  Arrival receiver(hosting_, *sandbox_, *contents_);
  std::optional<SecureChannel> source;
  ImageRelay relay(*home_);
  for (;;) {
    SecureChannel& from = source ? *source : *home_;
    DROVER_TRY(const Frame frame, from.receive_within(kPatience));
    if (frame.type == type(FrameType::kProtect) && !source &&
        home_->protocol() >= kFirstWithProtection) {
      DROVER_TRY(hosting_.protection, decode_record<ProtectOrder>(frame.payload, "protection"));
      receiver.protect(*hosting_.protection);
      continue;
    }
    if (frame.type == type(FrameType::kTakeSnapshot) && !source && hosting_.protection) {
      DROVER_CHECK(relay.begin());
      continue;
    }
    if (frame.type == type(FrameType::kLender) && !source) {
      DROVER_TRY(const HopOrder lender, HopOrder::decode(frame.payload));
      receiver.borrow_by([this, lender] { return dial_lender(control_, lender); });
      continue;
    }
    if (frame.type == type(FrameType::kHop)) {
      // The image comes from another guest, not from home.
      DROVER_TRY(const HopOrder expected, HopOrder::decode(frame.payload));
      DROVER_TRY(source, accept_source(control_, expected, [this] { return home_waits(); }));
      from_guest_ = true;
      receiver.expect_hop();
      continue;
    }
    if (source) DROVER_CHECK(say_alive());
    const auto complete = [&]() -> Result<bool> {
      DROVER_CHECK(relay.pass_on(frame));
      DROVER_TRY(const bool is_last, receiver.on_frame(frame, from));
      DROVER_CHECK(step_after(frame, trace()));
      return is_last;
    }();
    if (!complete) {
      // Whoever sends it must not wait for an answer that will not come.
      if (source) {
        WireWriter w;
        w.text(complete.error().message());
        static_cast<void>(source->send(type(FrameType::kFailed), w.data()));
      }
      return complete.error();
    }
    if (*complete) break;
  }
  DROVER_CHECK(trace().step("guest.image.loaded"));
  DROVER_TRY(body_, receiver.take_body());
  hosted_ = std::move(receiver.hosted());
  DROVER_CHECK(relay.end(hosted_));
  if (home_->protocol() >= kFirstWithMappings)
    body_->files = &files_.emplace(*body_, receiver.take_blank(), hosted_, *contents_, *home_);
  if (home_->protocol() >= kFirstWithShortcuts) body_->contents = &cached_.emplace(*contents_);
  if (hosting_.protection) hook_inputs(*body_, hosted_, home_->protocol());
  return filter_self();
}

void Guest::supervise() {
  body_->cpu = BodyCpu(*body_, hosted_.cpu, hosted_.threads_cpu);
  body_->overruns = TimerOverruns(hosted_.overruns);
  body_->home_uid = hosted_.identity.inner_uid.value_or(hosted_.identity.uid);
  body_->clock_ahead = std::chrono::nanoseconds(hosting_.home_ahead.monotonic_ns);
  body_->boot_clock_ahead = std::chrono::nanoseconds(hosting_.home_ahead.boottime_ns);
  supervisor_.emplace(*body_, *home_);
  supervisor_->adopt(hosted_.undelivered);
}

// The body needs no lease for this: it can have no effect before the commit.
Status Guest::replay() {
  phase_.change(GuestPhase::kReplaying, trace());
  const OwnedFd children = child_signals();
  if (!children) return errno_error("watch the remote process");
  constexpr int kSequenceBits = 40;
  body_->first_sequence = epoch_ << kSequenceBits;
  replay_.emplace(*body_, *files_, *home_, *hosting_.protection);
  supervise();
  DROVER_CHECK(trace().step("guest.replay.begun"));
  DROVER_CHECK(replay_->run(*supervisor_, children, [this] { return say_alive(); }));
  return trace().step("guest.replay.ended");
}

// The lease begins here, not with the commit: that may have been on its way for long, but home
// sent it after this. So home knows when the lease ends although it may hear nothing any more.
Status Guest::await_commit() {
  phase_.change(GuestPhase::kAwaitingCommit, trace());
  lease_.begin();
  DROVER_CHECK(home_->send(type(FrameType::kReady), {}));
  DROVER_CHECK(trace().step("guest.image.ready-sent"));
  DROVER_TRY(Frame frame, home_->receive_within(kLease / 2));
  const bool stopped = frame.type == type(FrameType::kStop);
  if (stopped) {
    DROVER_TRY(frame, home_->receive_within(kLease / 2));
  }
  if (frame.type != type(FrameType::kCommit))
    return malformed("expected a commit from the home node");
  DROVER_TRY(const auto commit, decode_record<Commit>(frame.payload, "commit"));
  lease_.grant(std::chrono::milliseconds(commit.lease_ms));
  report_state();  // from now on migrated waits for us as long as home does
  DROVER_CHECK(trace().step("guest.image.committed"));
  const bool was_replayed = replay_.has_value();
  if (!was_replayed) supervise();
  // The commit may have waited for us: with the lease over, the process may run at home again.
  DROVER_CHECK(lease_.check());
  if (home_->protocol() >= kFirstWithStoppedBodies) {
    home_wait_.emplace(*home_, lease_, put_off_, body_->clock_ahead);
    home_->allow_stall(kLongestHold);
    DROVER_CHECK(notice_silence(home_->poll_fd(), kLongestHold));
  }
  if (hosting_.protection) DROVER_CHECK(begin_to_record());
  DROVER_CHECK(stopped ? supervisor_->group_stop() : run_body());
  if (!was_replayed) DROVER_CHECK(home_->send(type(FrameType::kRunning), {}));
  if (from_guest_) DROVER_CHECK(supervisor_->declare_anew());
  DROVER_CHECK(supervisor_->tell_cpu_used());
  beaten_ = Clock::now();
  DROVER_CHECK(end_bundle());
  return trace().step("guest.image.running");
}

Status Guest::begin_to_record() {
  const ProtectOrder& order = *hosting_.protection;
  recorder_.emplace(
      *body_, supervisor_->shortcuts(), *home_,
      JournalHead{order.position, order.map_base != 0 ? order.map_base : own_map_base()});
  snapshots_.emplace(Departure::Parts{&*body_, &hosted_, &*supervisor_, &*home_, &control_,
                                      [this] { return during_snapshot(); }},
                     *recorder_);
  if (replay_) DROVER_CHECK(replay_->hand_over());
  replay_.reset();
  return {};
}

Status Guest::take_snapshot(const Frame& frame) {
  DROVER_TRY(const auto order, decode_record<SnapshotOrder>(frame.payload, "snapshot"));
  if (!snapshots_) return malformed("request for a snapshot of a process that is not protected");
  return departure_ ? home_->send(type(FrameType::kSnapshotEnd), {}) : snapshots_->begin(order);
}

/// The body keeps its lease, and a move does not wait.
Status Guest::during_snapshot() {
  DROVER_CHECK(put_off_frames());
  alarm_.set(lease_.end());
  DROVER_CHECK(lease_.check());
  if (put_off_.size() >= kMostPutOff) return try_again("too many messages are waiting");
  const auto is_order = [](const Frame& frame) {
    const auto kind = static_cast<FrameType>(frame.type);
    return kind == FrameType::kPrepare || kind == FrameType::kRecall || kind == FrameType::kHop ||
           kind == FrameType::kRecallCredit || kind == FrameType::kDiscard;
  };
  return std::ranges::any_of(put_off_, is_order) ? try_again("it is being moved") : say_alive();
}

Status Guest::serve() {
  phase_.change(GuestPhase::kServing, trace());
  const OwnedFd children = child_signals();
  if (!children) return errno_error("watch the remote process");
  while (!phase_.is(GuestPhase::kDiscarded)) {
    DROVER_CHECK(serve_home_frames());
    if (std::exchange(body_changed_, false)) DROVER_CHECK(supervisor_->look());
    if (phase_.is(GuestPhase::kDiscarded)) break;
    DROVER_CHECK(beat());
    if (!put_off_.empty()) continue;
    DROVER_TRY(const auto for_departure, tend_departure());
    DROVER_TRY(const auto for_body, tend_body());
    DROVER_CHECK(end_bundle());
    DROVER_CHECK(wait_for_anything(children.get(), std::min(for_departure, for_body)));
  }
  return {};
}

/// Does what is due, and gives the time until more is.
Result<std::chrono::nanoseconds> Guest::tend_body() {
  std::optional<std::chrono::nanoseconds> for_snapshot;
  if (snapshots_) {
    DROVER_TRY(for_snapshot, snapshots_->tend());
  }
  const auto now = Clock::now();
  auto next = long_calls_checked_ + kLongCall;
  if (now >= next) {
    long_calls_checked_ = now;
    DROVER_CHECK(supervisor_->tend_long_calls());
    next = now + (supervisor_->has_calls_to_tend() ? kLongCall : kHeartbeatPeriod);
  }
  DROVER_CHECK(supervisor_->run_due());
  next = std::min({next, lease_.end(), supervisor_->due().value_or(next)});
  return for_snapshot.value_or(std::max(next - Clock::now(), Clock::duration::zero()));
}

// Each call of the body costs one turn or two, so nothing is read that poll has not found ready.
// Not epoll: only through poll does a wake-up keep to the waker's CPU (call_notification.h).
Status Guest::wait_for_anything(int children, std::chrono::nanoseconds longest) {
  // To send a large call may block, and the heartbeat that extends the lease would stay unread.
  const bool takes_calls = !supervisor_->frozen() && lease_.length() == lease_.granted();
  pollfd ready[] = {{takes_calls ? supervisor_->listener().get() : -1, POLLIN, 0},
                    {home_->poll_fd(), home_->poll_events(), 0},
                    {children, POLLIN, 0}};
  const timespec pause{longest.count() / 1'000'000'000, longest.count() % 1'000'000'000};
  const auto listens = Clock::now();
  const int found = ppoll(ready, 3, &pause, nullptr);
  if (found < 0 && errno != EINTR) return errno_error("wait for the remote process");
  home_has_more_ = found < 0 || ready[1].revents != 0;
  if (!home_has_more_ && has_heard_all()) lease_.heard_out(listens);
  lease_.listened(Clock::now() - listens);
  if ((ready[2].revents & POLLIN) != 0) {
    const SignalMask signals = take_signals(children);
    body_changed_ = (signals & signal_bit(SIGCHLD)) != 0;
    if ((signals & signal_bit(CpuAlarm::signal())) != 0) DROVER_CHECK(supervisor_->on_cpu_alarm());
  }
  return (ready[0].revents & POLLIN) != 0 ? supervisor_->on_notification() : Status{};
}

/// Whether nothing of home's is left but what poll will tell of.
bool Guest::has_heard_all() {
  const auto drained = put_off_.empty() ? home_->drained_at() : std::nullopt;
  if (drained) lease_.answered(*drained);
  return drained.has_value();
}

// During long work that home sees nothing of. From a target of a hop it means that it takes the
// image.
Status Guest::say_alive() {
  const auto now = Clock::now();
  if (now - beaten_ < kHeartbeatPeriod) return {};
  beaten_ = now;
  return home_->send(type(FrameType::kHeartbeat), encode_record(GuestHeartbeat{cpu_away_ns()}));
}

Status Guest::hear_home() {
  if (files_) lease_.answered(files_->answered());
  if (home_wait_) alarm_.disable();  // the commit has succeeded
  return lease_.hear() && !home_wait_ ? notice_silence(home_->poll_fd(), lease_.length())
                                      : Status{};
}

/// Its next word, if there is one.
Result<std::optional<Frame>> Guest::receive_from_home() {
  std::optional<Frame> frame;
  if (!put_off_.empty()) {
    frame = std::move(put_off_.front());
    put_off_.pop_front();
    return frame;
  }
  DROVER_TRY(frame, home_->receive());
  if (frame) DROVER_CHECK(hear_home());
  if (!frame) lease_.heard_out();
  return frame;
}

/// While a large content is stored, the body keeps its lease as long as home speaks.
Status Guest::stay_in_touch() {
  if (!files_ || !files_->is_storing()) return {};
  if (replay_) return say_alive();
  DROVER_CHECK(put_off_frames());
  if (!supervisor_->frozen()) alarm_.set(lease_.end());
  return say_alive();
}

Status Guest::put_off_frames() {
  while (put_off_.size() < kMostPutOff) {
    DROVER_TRY(std::optional<Frame> frame, home_->receive());
    if (!frame) {
      lease_.heard_out();
      break;
    }
    DROVER_CHECK(hear_home());
    put_off_.push_back(*std::move(frame));
  }
  return {};
}

/// What home says while the body is being stopped, which is not to take longer than its lease.
Result<Frame> Guest::receive_while_freezing() {
  DROVER_CHECK(end_bundle());
  if (!put_off_.empty()) return **receive_from_home();
  const auto listens = Clock::now();
  auto frame = home_->receive_within(std::min(time_left(lease_.end()), kFreezePatience));
  lease_.listened(Clock::now() - listens);
  if (frame) DROVER_CHECK(hear_home());
  return frame;
}

Status Guest::freeze() {
  DROVER_CHECK(supervisor_->freeze([this] { return receive_while_freezing(); }));
  if (supervisor_->frozen()) alarm_.stop();
  return end_bundle();
}

Status Guest::run_body() {
  alarm_.set(lease_.end());
  return supervisor_->run();
}

/// If the lease has ended, the body stands still until there is a new one.
Status Guest::keep_lease() {
  if (!home_wait_) return lease_.check();
  home_->send_without_waiting(!lease_.check());
  if (lease_.check()) return {};
  Status waited;
  const Status stopped = supervisor_->while_stopped([&] { return waited = await_home(); });
  if (!waited) return waited;
  return !stopped && supervisor_->ended() ? await_home() : stopped;
}

Status Guest::await_home() {
  alarm_.disable();
  DROVER_CHECK(supervisor_->tend_long_calls());  // or this node could not be suspended meanwhile
  DROVER_CHECK(end_bundle());
  log_warn("job {}: its lease has ended; it is stopped until its home node responds", job_);
  DROVER_CHECK(home_wait_->run());
  home_->send_without_waiting(false);
  home_has_more_ = true;
  const bool is_discarded = !put_off_.empty() && put_off_.back().type == type(FrameType::kDiscard);
  if (is_discarded) return unreachable("its home node has given it up");
  log_info("job {}: its home node is responding again", job_);
  return must_move() ? supervisor_->group_stop() : Status{};
}

/// One whose image is on its way waits in a send.
bool Guest::is_held() const {
  return home_wait_ && (home_wait_->is_in_vain() ||
                        (phase_.is(GuestPhase::kLeaving) &&
                         since_acknowledged(home_->poll_fd()) > lease_.length() + kRunPatience));
}

Status Guest::beat() {
  DROVER_CHECK(keep_lease());
  if (must_move() && phase_.is(GuestPhase::kServing)) DROVER_CHECK(home_wait_->remind_home());
  supervisor_->frozen() ? alarm_.stop() : alarm_.set(lease_.end());
  if (!home_wait_) home_->allow_stall(time_left(lease_.end()));
  keep_alive();
  const auto now = Clock::now();
  if (now - beaten_ < kHeartbeatPeriod) return {};
  beaten_ = now;
  DROVER_CHECK(
      home_->send(type(FrameType::kHeartbeat), encode_record(GuestHeartbeat{cpu_away_ns()})));
  return supervisor_->beat();
}

void Guest::report_state() {
  order::GuestEvent event;
  order::GuestState& state = *event.mutable_state();
  const GuestStatus status = !supervisor_             ? GuestStatus::kBuilding
                             : is_held()              ? GuestStatus::kHeld
                             : supervisor_->stopped() ? GuestStatus::kStopped
                             : supervisor_->frozen()  ? GuestStatus::kFrozen
                                                      : GuestStatus::kRunning;
  state.set_state(std::string(guest_status_word(status)));
  state.set_cpu_ns(cpu_here_ns());
  state.set_lease_ms(static_cast<std::uint32_t>(lease_.granted().count()));
  control_.say_again(event);
}

std::uint64_t Guest::cpu_here_ns() const {
  const auto used = body_ ? cpu_time_of_process(body_->pid) : Result<CpuTime>(CpuTime{});
  return used ? used->runtime : 0;
}

/// With what it has used on other nodes since it left its home.
std::uint64_t Guest::cpu_away_ns() { return body_ ? body_->cpu.process(*body_).used.runtime : 0; }

Status Guest::serve_home_frames() {
  for (;;) {
    DROVER_CHECK(end_bundle());
    if (!std::exchange(home_has_more_, false) && has_heard_all()) return {};
    DROVER_TRY(std::optional<Frame> frame, receive_from_home());
    if (!frame) return {};
    if (must_move() && frame->type == type(FrameType::kReply)) HomeWait::hold_thread(*frame);
    switch (static_cast<FrameType>(frame->type)) {
      case FrameType::kHeartbeat:
        break;
      case FrameType::kTakeSnapshot:
        DROVER_CHECK(take_snapshot(*frame));
        break;
      case FrameType::kHeldPages:
        DROVER_CHECK(on_held_pages(*frame));
        break;
      case FrameType::kPrepare:
        DROVER_CHECK(prepare(*frame));
        break;
      case FrameType::kUnprepare:
        DROVER_CHECK(unprepare());
        break;
      case FrameType::kRecall:
        DROVER_CHECK(leave(std::nullopt, /*frees_memory=*/!frame->payload.empty()));
        break;
      case FrameType::kHop: {
        DROVER_TRY(HopOrder order, HopOrder::decode(frame->payload));
        DROVER_CHECK(leave(std::move(order)));
        break;
      }
      case FrameType::kImageRefused:
        if (departure_ && departure_->frees_memory())
          return process_gone("its memory was freed for a move that has failed");
        if (phase_.is(GuestPhase::kLeaving)) end_departure();
        // It may have waited for us, as the commit may.
        DROVER_CHECK(keep_lease());
        DROVER_CHECK(run_body());
        break;
      case FrameType::kContinue:
        DROVER_CHECK(keep_lease());  // the same
        if (must_move()) break;
        alarm_.set(lease_.end());
        DROVER_CHECK(supervisor_->on_frame(*frame));
        break;
      case FrameType::kContent:
        DROVER_CHECK(supervisor_->on_frame(*frame));
        DROVER_CHECK(beat());  // the next one may be here already, and so on for long
        break;
      case FrameType::kDiscard:
        DROVER_CHECK(trace().step("guest.leave.discarded"));
        phase_.change(GuestPhase::kDiscarded, trace());
        return {};
      default:
        DROVER_CHECK(supervisor_->on_frame(*frame));
    }
  }
}

// Before the body is ready, home says nothing; it may give the move up.
Status Guest::home_waits() {
  DROVER_TRY(const std::optional<Frame> frame, home_->receive());
  return frame ? Status(malformed("unexpected message from the home node")) : Status{};
}

}  // namespace drover

#include "migrate/deputy/deputy.h"

#include <poll.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstring>
#include <utility>

#include "common/cgroup.h"
#include "common/clock.h"
#include "common/keepalive.h"
#include "common/log.h"
#include "common/net/silence.h"
#include "common/net/tls_socket.h"
#include "common/process/memory/huge_pages.h"
#include "common/process/time/clock_offsets.h"
#include "common/process/time/precedence.h"
#include "common/process/tracing/changed_threads.h"
#include "common/process/tracing/thaw.h"
#include "common/process/tracing/tracer.h"
#include "migrate/deputy/body_end.h"
#include "migrate/lease.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
/// For a process that has been killed to end.
constexpr std::chrono::seconds kEndPatience{1};
/// For a migrated that is being started again to hear how it ended.
constexpr std::chrono::seconds kLastWordsPatience{30};
constexpr std::chrono::milliseconds kTermCheckPeriod{500};
/// Less than the longest wait of a deputy that has nothing to do, so that it looks after each.
constexpr std::chrono::milliseconds kFreezeCheckPeriod = kHeartbeatPeriod / 2;

const sigset_t kChildSignal = [] {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGCHLD);
  sigaddset(&set, CpuAlarm::signal());
  return set;
}();

/// Answers the guest's questions for the process's clocks until it knows enough.
Status tell_clocks(SecureChannel& channel, pid_t pid, Clock::time_point deadline) {
  constexpr int kMostQuestions = 100;
  DROVER_TRY(const ClockOffsets clocks, ClockOffsets::of(pid));
  for (int i = 0; i < kMostQuestions; ++i) {
    DROVER_TRY(const Frame frame, channel.receive_within(time_left(deadline)));
    if (frame.type == type(FrameType::kClockDone)) return {};
    if (frame.type == type(FrameType::kFailed)) return failure_of(frame);
    if (frame.type != type(FrameType::kClockAsk))
      return malformed("unexpected request from the guest supervisor");
    const ClockReading reading{clocks.now(CLOCK_MONOTONIC).count(),
                               clocks.now(CLOCK_BOOTTIME).count()};
    DROVER_CHECK(channel.send(type(FrameType::kClockTell), encode_record(reading)));
  }
  return malformed("too many clock requests from the guest supervisor");
}

}  // namespace

int Deputy::run() {
  // What ends a job, or all processes, must not end its deputy first: the job would die with it,
  // without its handler. Those that are ours (kChildSignal) are read from a descriptor.
  sigset_t all;
  sigfillset(&all);
  sigprocmask(SIG_BLOCK, &all, nullptr);
  int status = 1;
  as_tracer([&] {
    status = hold();
    early_stop_.reset();
  });
  if (once_free_) once_free_();
  await_last_words_heard();
  return status;
}

void Deputy::as_tracer(const std::function<void()>& work) {
  run_as_tracer([&] {
    const Keepalive keepalive([this] {
      if (pid_ < 0) return;  // a spare
      control_.say_again(counters());
      stay_in_touch();
      keep_source_during_handshake();
      debug_.refresh();
    });
    const ThawWaiter thaw([this] {
      if (pid_ >= 0) static_cast<void>(wait_while_frozen(IfLost::kWait));
    });
    work();
  });
}

/// The process is free of us, so SIGTERM may end the wait: in a shutdown no migrated will come.
void Deputy::await_last_words_heard() const {
  const auto deadline = Clock::now() + kLastWordsPatience;
  while (control_.unheard() && Clock::now() < deadline) {
    control_.await_heard(kTermCheckPeriod);
    sigset_t pending;
    if (sigpending(&pending) == 0 && sigismember(&pending, SIGTERM) == 1) return;
  }
}

/// Nothing if migrated has hung up.
Result<std::optional<Packet>> Deputy::await_first_order() {
  DROVER_TRY(std::optional<Packet> packet, control_.receive(std::chrono::seconds(60)));
  order::DeputyOrder order;
  if (!packet ||
      !order.ParseFromArray(packet->data.data(), static_cast<int>(packet->data.size())) ||
      !order.has_stop_early())
    return packet;
  const pid_t pid = order.stop_early().pid();
  pollfd more{control_.fd(), POLLIN, 0};
  const bool is_too_late = poll(&more, 1, 0) > 0 && (more.revents & POLLHUP) != 0;
  if (!is_too_late && !is_frozen(pid)) early_stop_.emplace(pid);
  return control_.receive(EarlyStop::kLongest);
}

int Deputy::hold() {
  auto first = await_first_order();
  if (first && !*first) return 0;  // a spare that is not needed
  order::DeputyOrder order;
  if (!first ||
      !order.ParseFromArray((*first)->data.data(), static_cast<int>((*first)->data.size())) ||
      !order.has_outbound() || (*first)->fds.size() != 2) {
    log_error("the first command from migrated is not Outbound");
    return 1;
  }
  control_.keep(std::move((*first)->fds[1]));
  move_began_ = Clock::now();
  pid_ = order.outbound().pid();
  const Status began = begin(order.outbound(), std::move((*first)->fds.front()));
  if (!began && state_ == State::kServe) {
    lost(began.error());
    serve();
    return 1;
  }
  const std::string& target = order.outbound().target();
  if (!began) {
    once_free_ = [=, this] {
      collapse_huge_pages(pid_, split_huge_pages_);
      report_move(home_node_, target, began, MoveReason::asked());
    };
    return 1;
  }
  report_move(home_node_, target, {}, MoveReason::asked());
  serve();
  return 0;
}

/// While the target of a hop shakes hands, the source is not read: its kernel speaks for it.
void Deputy::keep_source_during_handshake() {
  if (!hop_ || hop_->target() || silent()) return;
  heard_ = std::max(heard_, Clock::now() - since_acknowledged(channel_->poll_fd()));
  static_cast<void>(say_alive());
}

Result<SecureChannel> Deputy::open_channel(OwnedFd socket, const std::string& key,
                                           std::uint64_t epoch, std::uint32_t protocol) {
  const auto deadline = Clock::now() + kHandshakePatience;
  DROVER_CHECK(check_spoken(protocol, "the deputy on the home node"));
  ChannelKey channel_key;
  if (key.size() != channel_key.size()) return malformed("invalid channel key length");
  std::memcpy(channel_key.data(), key.data(), key.size());
  DROVER_CHECK(notice_silence(socket.get(), kLease));
  DROVER_TRY(SecureChannel channel, SecureChannel::open(std::move(socket), ChannelRole::kDialler,
                                                        channel_key, time_left(deadline)));
  channel.speak(protocol);
  const Hello hello{protocol, job_, epoch};
  DROVER_CHECK(channel.send(type(FrameType::kHello), hello.encode()));
  DROVER_TRY(const Frame frame, channel.receive_within(time_left(deadline)));
  if (frame.type == type(FrameType::kFailed)) return failure_of(frame);
  if (frame.type != type(FrameType::kHello))
    return malformed("expected a hello message from the guest supervisor");
  DROVER_TRY(const Hello answer, Hello::decode(frame.payload));
  DROVER_CHECK(check_hello(answer, hello, "the guest supervisor"));
  DROVER_CHECK(tell_clocks(channel, pid_, deadline));
  return channel;
}

Status Deputy::begin(const order::Outbound& order, OwnedFd socket) {
  const Precedence first(0);
  job_ = order.job();
  epoch_ = order.epoch();
  where_ = order.target();
  ends_with_job_ = order.ends_with_job();
  room_ = HomeRoom(order.claims_file(), pid_);
  lease_ = std::clamp(std::chrono::milliseconds(order.lease_ms()), kLease, kLongestLease);
  debug_.refresh();
  trace().note("ordered to move process {} to {}", pid_, where_);
  if (is_frozen(pid_)) return frozen_refusal();
  DROVER_TRY(channel_, open_channel(std::move(socket), order.key(), epoch_, order.protocol()));
  Outbound outbound(
      order.pid(), trace(),
      {home_node_, order.root_allowed(), commit(), order.keep_memory(), order.pre_copy_from()},
      {[this](const auto& work) { as_tracer(work); },
       [this](const auto& figures) { return on_outbound_progress(figures); }},
      *channel_, digests_);
  if (early_stop_) outbound.take_over(*early_stop_);
  leaving_ = &outbound;
  auto away = outbound.make(order.at_exec());
  leaving_ = nullptr;
  heard_ = Clock::now();
  figures_ = outbound.figures();
  if (outbound.committed()) change_state(State::kServe);
  if (!away) {
    again_without_pre_copy_ = outbound.again_without_pre_copy();
    split_huge_pages_ = outbound.give_up_pre_copy();
    return away.error();
  }
  process_ = *std::move(away);
  server_.emplace(process_->threads, process_->memory, *channel_, process_->actions, counters_,
                  process_->stopped);
  server_->show_memory(process_->view.get());
  server_->hold_files(process_->held);
  if (!order.synchronous()) server_->allow_shortcuts();
  if (!order.synchronous()) server_->answer_ahead(settled_, std::move(orders_));
  // The server speaks only when it kills the process or has lost its output.
  server_->tell_user_by([this](const std::string& text) {
    tell_user(text);
    order::DeputyEvent event;
    event.mutable_lost();
    static_cast<void>(control_.say(event));
  });
  DROVER_CHECK(server_->adopt_timers());
  for (const pid_t tid : process_->in_calls) server_->await_call(tid);
  if (process_->kept_state) keep();
  heard_ = beaten_ = left_ = Clock::now();
  return prepare_channel();
}

/// The threads, signals and orders of a process do not wait for a guest that is silent.
Status Deputy::prepare_channel() {
  channel_->send_without_waiting();
  return notice_silence(channel_->poll_fd(), lease_);
}

/// Any order but those that concern this move waits for its end.
Status Deputy::on_outbound_progress(const TransferFigures& figures) {
  constexpr std::chrono::milliseconds kOrderCheckPeriod{20};
  if (Clock::now() - orders_checked_ < kOrderCheckPeriod) return {};
  orders_checked_ = Clock::now();
  figures_.transfer = figures;
  report_progress();
  take_order();
  return cancelled_ ? Status(*cancelled_) : Status{};
}

void Deputy::serve() {
  const OwnedFd children(signalfd(-1, &kChildSignal, SFD_CLOEXEC | SFD_NONBLOCK));
  if (!children) end_as_lost(errno_error("watch the process"));
  while (!done()) {
    Status went = take_turn();
    if (went && !done()) went = wait_for_anything(children.get());
    if (!went && !done()) on_failure(went.error());
  }
  homecoming_.reset();
  room_.end();
  hop_.reset();
  precedence_.reset();
}

Status Deputy::take_turn() {
  switch (state_) {
    case State::kPreCopyHome:
    case State::kPreCopyHop:
      return take_pre_copy_turn();
    case State::kTakeImage:
      return take_image_turn();
    case State::kAwaitHop:
      return take_hop_turn();
    case State::kAwaitAnswer:
      return take_answer_turn();
    case State::kBodyLost:
      return take_lost_turn();
    default:
      return take_serving_turn();
  }
}

// Whether the guest of a move that has failed is lost shows when its answer is waited for.
void Deputy::on_failure(const Error& why) {
  if (state_ == State::kTakeImage || state_ == State::kAwaitHop) return fail_move(why);
  if (state_ == State::kBodyLost) {
    log_error("job {}: {}", job_, why.message());
    return end_as_lost(body_lost_->why);
  }
  if (is_pre_copying()) fail_move(why);
  lost(why);
}

Status Deputy::take_serving_turn() {
  if (Clock::now() - freeze_checked_ >= kFreezeCheckPeriod)
    DROVER_CHECK(wait_while_frozen(IfLost::kReturn));
  DROVER_CHECK(serve_body_frames());
  if (!serves()) return {};
  DROVER_CHECK(server_->look(std::exchange(child_signalled_, false)));
  DROVER_CHECK(server_->watch_files());
  if (const auto event = server_->take_event()) on_event(*event);
  if (!serves()) return {};
  DROVER_CHECK(server_->rest());
  DROVER_CHECK(drop_kept());
  drop_leftovers();
  if (view_has_faults_ || (process_->view && process_->view->shows_some()))
    DROVER_CHECK(tend_view());
  DROVER_CHECK(tidy_held_files());
  DROVER_CHECK(beat());
  DROVER_CHECK(tend_memory_wait());
  const bool hops_instead = hop_ && room_.shortage();
  if (postponed_ && !silent() && room_.is_due() && !hops_instead)
    come_home(*std::exchange(postponed_, std::nullopt));
  return {};
}

std::chrono::milliseconds Deputy::longest_wait() const {
  constexpr std::chrono::milliseconds kGlance{200};
  if (busy_) return {};
  if (state_ == State::kBodyLost)
    return body_lost_->is_held ? std::min(kGlance, time_left(body_lost_->ended_by)) : kGlance;
  if (!put_aside_.empty() || (state_ == State::kServe && !waiting_orders_.empty())) return {};
  if (state_ == State::kAwaitHop) return std::min(kHeartbeatPeriod, time_left(hop_->deadline()));
  if (!serves()) return std::min(kHeartbeatPeriod, bounds_->patience(Clock::now()));
  auto longest =
      std::min(server_->time_until_park().value_or(kHeartbeatPeriod), server_->time_until_watch());
  if (!process_->leftovers.empty())
    longest = std::min(longest, silent() ? kGlance : Leftovers::kBetweenPieces);
  const bool shows_some = process_->view && process_->view->shows_some();
  return shows_some ? std::min(longest, MemoryView::kShownFor) : longest;
}

// Each call costs one turn or two, so nothing is read that poll has not found ready.
Status Deputy::wait_for_anything(int children) {
  const MemoryView* const view = serves() ? process_->view.get() : nullptr;
  const bool hears_guest = !hop_ || !hop_->has_lost_source();
  const SecureChannel* const target = hop_ && hop_->target() ? &*hop_->target() : nullptr;
  pollfd ready[] = {{hears_guest ? channel_->poll_fd() : -1, channel_->poll_events(), 0},
                    {control_.fd(), POLLIN, 0},
                    {children, POLLIN, 0},
                    {view ? view->descriptor().get() : -1, POLLIN, 0},
                    {target ? target->poll_fd() : -1, POLLIN, 0},
                    {serves() ? server_->lost_readers() : -1, POLLIN, 0}};
  const int n = poll(ready, std::size(ready), static_cast<int>(longest_wait().count()));
  if (n < 0 && errno != EINTR) return errno_error("wait for the process");
  guest_has_more_ = ready[0].revents != 0;
  child_signalled_ = (ready[2].revents != 0 && take_signals(children) != 0) || child_signalled_;
  view_has_faults_ = ready[3].revents != 0;
  if (ready[5].revents != 0) server_->watch_files_at_once();
  const bool has_order = ready[1].revents != 0;
  if (state_ == State::kServe && (has_order || !waiting_orders_.empty())) {
    DROVER_CHECK(wait_while_frozen(IfLost::kReturn));
    on_order();
  } else if (has_order && state_ == State::kBodyLost) {
    refuse_orders(
        try_again("its node " + where_ + " is lost; the process is about to resume at home"));
  } else if (has_order) {
    take_order();
  }
  return {};
}

Status Deputy::beat() {
  DROVER_CHECK(check_silence(lease_));
  report_silence();
  report_stop(server_->stopped());
  channel_->allow_stall(time_left(heard_ + lease_));
  keep_alive();
  if (Clock::now() - beaten_ < kHeartbeatPeriod) return {};
  niceness_.follow(pid_);
  DROVER_CHECK(server_->tell_of_changes());
  return say_alive();
}

/// The guest keeps its body for as long as it hears of us.
Status Deputy::say_alive() {
  const auto now = Clock::now();
  if (now - beaten_ < kHeartbeatPeriod) return {};
  beaten_ = now;
  return channel_->send(type(FrameType::kHeartbeat), {});
}

Status Deputy::check_silence(std::chrono::milliseconds limit) const {
  const auto silence = Clock::now() - heard_;
  if (silence <= limit) return {};
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(silence);
  return unreachable("no response for " + std::to_string(seconds.count()) + " s");
}

/// Of a guest that was told to leave: it says nothing while it stops its body, but its node does.
bool Deputy::cut_off() const {
  return silent() && since_acknowledged(channel_->poll_fd()) > kLease;
}

std::uint32_t Deputy::lease_left_ms() const {
  return static_cast<std::uint32_t>(time_left(heard_ + lease_).count());
}

Status Deputy::serve_body_frames() {
  constexpr int kMostInATurn = 64;
  for (int i = 0; i < kMostInATurn && serves(); ++i) {
    busy_ = std::exchange(guest_has_more_, false) || !put_aside_.empty() ||
            !channel_->drained_at() ||
            Clock::now() - heard_ > 2 * kHeartbeatPeriod;  // before it is taken for silent
    if (!busy_) return {};
    DROVER_TRY(std::optional<Frame> frame, receive_from_guest());
    busy_ = frame.has_value();
    if (!frame) return {};
    const bool is_bulk = frame->payload.size() >= kPagesAtOnce / 4 && is_of_pre_copy(*frame);
    DROVER_CHECK(on_body_frame(*std::move(frame)));
    if (const auto event = server_->take_event()) on_event(*event);
    if (is_bulk) return {};  // calls that have ended meanwhile do not wait for more
  }
  return {};
}

Status Deputy::on_body_frame(Frame frame) {
  heard_ = Clock::now();
  if (is_of_pre_copy(frame)) return on_pre_copy_frame(std::move(frame));
  if (frame.type == type(FrameType::kHeartbeat)) {
    DROVER_TRY(const auto beat, decode_record<GuestHeartbeat>(frame.payload, "heartbeat"));
    remote_cpu_ns_ = std::max(remote_cpu_ns_, beat.cpu_ns);
    return {};
  }
  if (frame.type == type(FrameType::kCpuUsed)) {
    DROVER_TRY(const auto used, CpuUsedMessage::decode(frame.payload));
    remote_cpu_ns_ = std::max(remote_cpu_ns_, used.process.runtime);
  }
  if (frame.type == type(FrameType::kMemory))
    return process_->view ? process_->view->on_pages(frame) : Status{};
  if (frame.type == type(FrameType::kAskContent) || frame.type == type(FrameType::kUnmapped))
    return on_frame_of_files(frame);
  // A guest that fails right after its body has begun to run says kFailed.
  body_over_ = tells_end(frame);
  if (body_over_) return failure_of(frame);
  DROVER_CHECK(check_killed_there(frame));
  return server_->on_frame(frame);
}

void Deputy::on_event(const HomeEvent& event) {
  if (event.kind == HomeEvent::Kind::kEnded) return on_end(event);
  come_home(event.call == NeedHome::kInstruction ? MoveReason::instruction(event.words)
                                                 : MoveReason::forced(event.words));
}

void Deputy::on_end(const HomeEvent& event) {
  event.executed ? executed(event.words) : over(event.wait_status);
}

/// During a move; other orders wait for its end. So does the question how things stand, unless the
/// process will be where it is or at home then.
void Deputy::take_order() {
  auto packet = control_.receive(std::chrono::milliseconds(0));
  if (!packet || !*packet) return;
  order::DeputyOrder order;
  static_cast<void>(
      order.ParseFromArray((*packet)->data.data(), static_cast<int>((*packet)->data.size())));
  if (take_note(order)) return;
  if (order.has_cancel())
    cancelled_ = refusal("the move was cancelled");
  else if (order.has_hurry())
    hurried_ = true;
  else if (order.has_report() && !hop_ && state_ != State::kOutbound)
    report_standing();
  else
    waiting_orders_.push_back(**std::move(packet));
}

/// Whether it is one of the orders that are taken in any state.
bool Deputy::take_note(const order::DeputyOrder& order) {
  if (order.has_body_size()) room_.note_reported_size(order.body_size().bytes());
  if (order.has_pause() && order.pause().epoch() == epoch_) memory_wait_.pause();
  return order.has_body_size() || order.has_pause();
}

std::optional<Packet> Deputy::next_order() {
  if (waiting_orders_.empty()) {
    auto packet = control_.receive(std::chrono::milliseconds(0));
    return packet ? *std::move(packet) : std::nullopt;
  }
  Packet first = std::move(waiting_orders_.front());
  waiting_orders_.pop_front();
  return first;
}

void Deputy::on_order() {
  auto packet = next_order();
  if (!packet) return;
  order::DeputyOrder order;
  if (!order.ParseFromArray(packet->data.data(), static_cast<int>(packet->data.size())))
    return log_error("malformed command from migrated");
  if (take_note(order)) return;
  if (order.has_report()) return report_standing();
  if (order.has_cancel() || order.has_hurry()) return;  // the move has ended meanwhile
  move_began_ = Clock::now();
  if (order.has_recall() && order.recall().distrusted() && kept_ && kept_->whole()) {
    const Error why = denied("it is no longer trusted");
    report_move(where_, "home", why, MoveReason::asked());
    begin_to_restore(why, /*listens=*/false);
  } else if (order.has_recall()) {
    const std::string& words = order.recall().reason();
    come_home(words.empty() ? MoveReason::asked() : MoveReason::from_wire(words),
              order.recall().pre_copy_from());
  } else if (order.has_hop() && packet->fds.size() == 1) {
    hop(order.hop(), std::move(packet->fds.front()));
  } else {
    log_error("unknown command from migrated");
  }
}

/// P is whole, and runs as soon as it is let go: `once_free` tells of it then.
void Deputy::commit_home(std::function<void()> once_free) {
  change_state(State::kHome);
  once_free_ = std::move(once_free);
}

/// Its body is not needed any more: the process runs elsewhere, or has ended.
void Deputy::dismiss_guest() {
  static_cast<void>(channel_->send(type(FrameType::kDiscard), {}));
  static_cast<void>(channel_->close());
}

// ---------------------------------------------------------------------------- the end

void Deputy::over(int wait_status) {
  dismiss_guest();
  static_cast<void>(control_.say(counters()));
  report_ended(wait_status, "");
  change_state(State::kOver);
}

/// The body is lost, or P is beyond us: if it cannot go on from where it left, the process ends,
/// and its user is told why. One that has ended by itself is beyond us, too, but not lost.
void Deputy::lost(const Error& seen) {
  const Error why = unread_failure().value_or(seen);
  // What a thread that is held does not know any more is being killed.
  const auto deadline = Clock::now() + kEndPatience;
  while (why.code == ESRCH && !has_ended(pid_) && Clock::now() < deadline) usleep(10'000);
  if (!has_ended(pid_) && kept_ && kept_->whole()) return begin_to_restore(why, /*listens=*/true);
  end_as_lost(why);
}

void Deputy::end_as_lost(const Error& why) {
  const bool ended = has_ended(pid_);
  std::string text = "the process was running on " + where_ + ", which is lost: " + why.message();
  if (kept_ && !kept_->whole()) text += "; it cannot resume at home: " + kept_->why_not();
  if (server_ && !server_->finish_writes(/*asks_guest=*/ended))
    text += "; the last of its output may be missing";
  if (!ended) {
    log_error("job {}: {}", job_, text);
    if (!ends_with_job_ || !await_end_of_job()) tell_user(text);
  }
  kill(pid_, SIGKILL);
  const std::optional<int> status = await_end();
  if (ended && status) return over(*status);
  report_ended(status.value_or(SIGKILL), text);
  change_state(State::kLost);
}

/// What a guest that is gone had said before: we may not have come to reading it.
std::optional<Error> Deputy::unread_failure() {
  constexpr int kMostUnread = 10'000;
  if (!channel_ || body_over_) return std::nullopt;
  for (int i = 0; i < kMostUnread; ++i) {
    const auto frame = receive_from_guest();
    if (!frame || !*frame) break;
    body_over_ = tells_end(**frame);
    if (body_over_) return failure_of(**frame);
    if (server_) server_->keep_unread(**frame);
  }
  return std::nullopt;
}

/// How P, which is being killed, has ended; nothing if that cannot be known any more.
std::optional<int> Deputy::await_end() const {
  if (server_ && server_->wait_status()) return server_->wait_status();
  // Of the other threads the end is told as well, and theirs first.
  for (;;) {
    int status = 0;
    const pid_t one = waitpid(-1, &status, __WALL);
    if (one < 0 && errno != EINTR) return std::nullopt;
    if (one == pid_ && !WIFSTOPPED(status)) return status;
  }
}

void Deputy::tell_user(const std::string& text) const {
  const OwnedFd pidfd(static_cast<int>(syscall(SYS_pidfd_open, pid_, 0)));
  const OwnedFd err(static_cast<int>(syscall(SYS_pidfd_getfd, pidfd.get(), STDERR_FILENO, 0)));
  if (!err) return;
  const std::string line = "drover: " + std::to_string(pid_) + ": " + text + "\n";
  pollfd takes{err.get(), POLLOUT, 0};
  if (poll(&takes, 1, 0) != 1) return;  // a reader that is in no hurry is not waited for
  if (write(err.get(), line.data(), line.size()) < 0)
    log_warn("cannot write to the job's standard error");
}

}  // namespace drover

#include "migrate/tasks/host/hosted_task.h"

#include <fmt/format.h>
#include <sys/uio.h>

#include <algorithm>

#include "common/clock.h"

namespace drover::tasks {
namespace {

/// Marks what make would find changed, if it saw the task's files now.
void mark_unfinished_files(View& view) {
  for (std::uint64_t id = 1; Inode* const file = view.inode(id); ++id)
    file->is_unfinished = file->is_regular() && !file->names.empty() &&
                          (file->is_new || file->has_other_name ||
                           in_ns(file->status.st_mtim) != in_ns(file->home->status().st_mtim));
}

void list_unfinished_files(View& view, wire::Log& log) {
  for (std::uint64_t id = 1; const Inode* const file = view.inode(id); ++id)
    if (file->is_unfinished)
      for (const Inode::Name& name : file->names)
        log.add_unfinished()->set_path(name.directory->path_of(name.name));
}

constexpr char kMayHaveTimedOut[] =
    "a time limit may have expired while it waited for home's files";

}  // namespace

HostedTask::HostedTask(const Hosting& hosting, wire::Start start, TaskContact& contact)
    : hosting_(hosting), start_(std::move(start)), contact_(contact) {}

wire::Outcome HostedTask::run(wire::Log& log) {
  if (const Status launched = launch(); !launched)
    view_.refuse(wire::NODE, launched.error().message());
  if (!view_.refusal()) serve();
  wire::Outcome outcome = outcome_.value_or(wire::Outcome());
  // Such a failure is not the program's, and an ordinary run shows it as well.
  if (has_lost_reader_ && !interrupted_ && outcome.wait_status() != 0)
    view_.refuse(wire::STREAM, kOutputIsUnread);
  if (outcome.has_discard()) view_.refuse(outcome.discard().cause(), outcome.discard().why());
  if (may_have_timed_out_ && !is_signaled_) view_.refuse(wire::TIMER, kMayHaveTimedOut);
  if (!files_.has_executed()) view_.refuse(wire::FILE, "its program has been replaced");
  if (!view_.refusal()) streams_.finish(files_, outcome);
  *outcome.mutable_reaction() = reaction();
  names_.finish();
  if (!view_.refusal()) log = view_.finish();
  if (start_.is_recipe() && !is_make_ending_) mark_unfinished_files(view_);
  list_unfinished_files(view_, log);

  std::uint64_t written = 0;
  for (const wire::Effect& effect : log.effects()) written += effect.data().size();
  for (const wire::Output& output : log.outputs()) written += output.data().size();
  if (log.ByteSizeLong() > kMostLogBytes) view_.refuse(wire::SIZE, kWritesTooMuch);
  if (view_.refusal()) {
    // After a conflict the command would be a task again, and poll again.
    const bool is_conflict = view_.refusal()->cause() == wire::CONFLICT;
    const auto polls = fuse_.polling().check(Polling::kMostLooksAtConflict);
    *outcome.mutable_discard() = is_conflict && polls ? *polls : *view_.refusal();
    log.Clear();
  }
  outcome.set_cpu_ns(std::max<std::uint64_t>(outcome.cpu_ns(), contact_.cpu_ns));
  outcome.set_bytes(view_.fetched_bytes() + written);
  contact_.cpu_ns = outcome.cpu_ns();
  contact_.bytes = outcome.bytes();
  outcome.set_exceptions(outcome.exceptions() | view_.exceptions());
  outcome.set_round_trips(HomeAnswers::round_trips());
  return outcome;
}

Status HostedTask::launch() {
  view_.expect(start_.directory(), start_.directory_id());
  if (view_.refusal()) return {};
  DROVER_CHECK(streams_.open(start_));
  DROVER_TRY(init_, hosting_.launcher.launch({start_.pid(), start_.first_child_pid()}));
  wire::ToInit order;
  *order.mutable_start() = start_;
  order.set_cpuid(hosting_.cpuid);
  DROVER_CHECK(init_->send(as_bytes("t"), streams_.terminal()));
  return init_->send(encode_message(order), streams_.passed());
}

// poll(2) looks at the streams after the device, so what was printed before a request is seen with
// it, and logged first.
void HostedTask::serve() {
  enum { kInit, kDevice, kHome, kStreams };
  std::vector<pollfd> waits{
      {init_->fd(), POLLIN, 0}, {-1, POLLIN, 0}, {contact_.orders.fd(), POLLIN, 0}};
  std::ranges::copy(streams_.waits(), std::back_inserter(waits));
  while (!outcome_ && !view_.refusal()) {
    waits[kDevice].fd = device_.get();
    if (::poll(waits.data(), waits.size(), -1) <= 0) continue;
    if (std::ranges::any_of(std::span(waits).subspan(kStreams), &pollfd::revents)) {
      streams_.drain();
      served_ns_ = now_ns(CLOCK_REALTIME);
    }
    if (waits[kDevice].revents != 0) serve_request();
    if (waits[kInit].revents != 0) hear_init();
    if (waits[kHome].revents != 0) hear_home();
    if (close_unread_streams()) {
      waits.resize(kStreams);
      std::ranges::copy(streams_.waits(), std::back_inserter(waits));
    }
    if (!view_.log().has_room(0)) view_.refuse(wire::SIZE, kWritesTooMuch);
  }
}

void HostedTask::serve_request() {
  std::array<std::byte, FuseServer::kMostTransfer + 4096> request;
  const auto began = ViewDelay::Clock::now();
  const ssize_t size = ::read(device_.get(), request.data(), request.size());
  contact_.waits.begin();
  if (size > 0)
    fuse_.serve(std::span(request).first(size));
  else if (errno != EAGAIN && errno != ENOENT && errno != EINTR)
    view_.refuse(wire::NODE, errno_error("read /dev/fuse").message());
  contact_.waits.end();
  note_delay(began);
  served_ns_ = now_ns(CLOCK_REALTIME);
}

void HostedTask::hear_init() {
  std::vector<OwnedFd> fds;
  const auto message = receive_local<wire::FromInit>(*init_, &fds);
  if (!message)
    view_.refuse(wire::NODE, "its sandbox has been killed");
  else if (message->has_outcome())
    outcome_ = message->outcome();
  else if (message->has_sample())
    judge(message->sample());
  else if (message->leads_group())
    tell_of_group();
  else if (message->has_delivery())
    note_delivery(message->delivery());
  else if (message->has_makes_parents())
    names_.note_making_parents(message->makes_parents());
  else if (message->timed_out() && !is_signaled_ && delay_.is_large(ViewDelay::Clock::now()))
    view_.refuse(wire::TIMER, kMayHaveTimedOut);
  else if (!fds.empty())
    device_ = std::move(fds.front());
}

void HostedTask::hear_home() {
  for (const wire::ToHost& order : contact_.orders.take()) {
    if (order.make_is_ending()) {
      is_make_ending_ = true;
      mark_unfinished_files(view_);
      continue;
    }
    if (order.has_most_cpu_ns()) {
      start_.set_most_cpu_ns(order.most_cpu_ns());
      continue;
    }
    if (order.has_stale()) {
      take_hints(order.stale());
      continue;
    }
    if (order.has_unread_stream()) {
      if (order.unread_stream() < kMostDescriptors) unread_streams_.insert(order.unread_stream());
      continue;
    }
    wire::ToInit message;
    *message.mutable_signal() = order.signal();
    note_signal(order.signal());
    if (!order.has_signal() || !init_->send(encode_message(message), {}, kNoWait))
      view_.refuse(wire::RECALLED, "it has been abandoned");
  }
}

void HostedTask::tell_of_group() const {
  wire::ToHome message;
  message.set_leads_group(true);
  contact_.tell_home(std::move(message));
}

void HostedTask::note_signal(const wire::Signal& signal) {
  ++undelivered_signals_;
  is_signaled_ = is_signaled_ || terminates_by_default(signal.number());
  if (interrupted_ || !ends_at_start(start_, signal.number())) return;
  interrupted_ = ViewDelay::Clock::now();
  streams_.drain();
  view_.note_interruption();
}

// Home is told at once, since it needs to know even if this node is lost later.
void HostedTask::note_delivery(const wire::Delivery& delivery) {
  --undelivered_signals_;
  wire::ToHome message;
  *message.mutable_delivery() = delivery;
  contact_.tell_home(std::move(message));
}

/// Whether any were closed. A program must get the signal that has ended its reader before SIGPIPE.
bool HostedTask::close_unread_streams() {
  if (unread_streams_.empty() || undelivered_signals_ > 0 || outcome_) return false;
  for (const std::uint32_t index : std::exchange(unread_streams_, {})) streams_.close(index);
  has_lost_reader_ = true;
  return true;
}

// A handler that was cut short by a discard may have been about to save something. STATUS means
// that the signal has killed a process, as SIGQUIT does.
wire::Reaction HostedTask::reaction() {
  wire::Reaction reaction;
  if (!interrupted_ || (outcome_ && outcome_->signals() == 0)) return reaction;
  const bool has_ended =
      outcome_ && (!outcome_->has_discard() || outcome_->discard().cause() == wire::STATUS);
  reaction.set_has_saved(!has_ended || view_.log().has_grown_since_signal());
  reaction.set_elapsed_ns((ViewDelay::Clock::now() - *interrupted_) / std::chrono::nanoseconds(1));
  return reaction;
}

// Requests wait while home is asked.
void HostedTask::take_hints(const wire::Stale& stale) {
  const auto began = ViewDelay::Clock::now();
  view_.take_hints(stale);
  note_delay(began);
}

void HostedTask::note_delay(ViewDelay::Clock::time_point since) {
  const auto now = ViewDelay::Clock::now();
  delay_.add(since, now);
  gross_delay_.add(since, now);
}

void HostedTask::tell_activity(const wire::Sample& sample) {
  const auto now = ViewDelay::Clock::now();
  const bool has_changed = !std::ranges::equal(sample.programs(), activity_.programs());
  if (now - activity_told_ < (has_changed ? kLeastActivityPause : kActivityPeriod)) return;
  activity_told_ = now;
  activity_.set_cpu_ns(sample.cpu_ns());
  activity_.set_rss_bytes(sample.rss_bytes());
  *activity_.mutable_programs() = sample.programs();
  if (!sample.programs().empty())
    contact_.program = std::make_shared<const std::string>(*sample.programs().rbegin());
  wire::ToHome message;
  *message.mutable_activity() = activity_;
  contact_.tell_home(std::move(message));
}

// A thread that waits for this one looks asleep.
void HostedTask::judge(const wire::Sample& sample) {
  tell_activity(sample);
  contact_.cpu_ns = std::max<std::uint64_t>(contact_.cpu_ns, sample.cpu_ns());
  contact_.memory_bytes = sample.rss_bytes() + view_.log().held_bytes();
  if (contact_.waits.total_ns() > static_cast<std::int64_t>(sample.cpu_ns()))
    contact_.bytes = view_.fetched_bytes();
  const bool is_idle = !sample.is_runnable() && served_ns_ < sample.began_ns();
  idle_samples_ = std::max(idle_samples_ + (is_idle ? 1 : -1), 0);
  if (idle_samples_ >= (is_signaled_ ? kMostIdleSamplesAtEnd : kMostIdleSamples))
    view_.refuse(wire::IDLE, "it sleeps or waits");
  if (const auto polls = fuse_.polling().check(Polling::kMostLooks); polls && !is_signaled_)
    view_.refuse(polls->cause(), polls->why());
  if (!is_signaled_ && view_.walked_names() > kFreeWalkedNames + sample.cpu_ns() / kHomeNsOfName)
    view_.refuse(wire::SIZE, "it does little but search directories");
  if (!is_signaled_ && sample.traced_calls() > kFreeTracedCalls + sample.cpu_ns() / kNsOfTracedCall)
    view_.refuse(wire::CALL, "it makes many system calls that are slow in a task");
  // It goes on until it has fetched what it needs, so that its next attempt is not held up.
  const bool is_held_up = gross_delay_.is_large(ViewDelay::Clock::now());
  if (may_have_timed_out_ && !is_held_up && !is_signaled_)
    view_.refuse(wire::TIMER, kMayHaveTimedOut);
  may_have_timed_out_ = may_have_timed_out_ || (is_held_up && sample.has_timed_wait());
  if (!interrupted_ && sample.cpu_ns() > start_.most_cpu_ns() * (is_signaled_ ? 2 : 1))
    view_.refuse(wire::TIME, fmt::format("it needs over {} s of CPU time",
                                         start_.most_cpu_ns() / 1'000'000'000));
}

FuseServer::Device HostedTask::fuse_device() {
  const auto write = [this](std::string_view header, std::string_view body) {
    const std::array<iovec, 2> parts{{{const_cast<char*>(header.data()), header.size()},
                                      {const_cast<char*>(body.data()), body.size()}}};
    if (::writev(device_.get(), parts.data(), parts.size()) < 0 && errno != ENOENT)
      view_.refuse(wire::NODE, errno_error("write /dev/fuse").message());
  };
  return {write, [this](const OwnedFd& content) {
            return hosting_.launcher.pass_through(device_, content);
          }};
}

}  // namespace drover::tasks

#include "remote-syscall/home/children/vfork_children.h"

#include <linux/sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <bit>
#include <string>
#include <utility>

#include "common/log.h"
#include "common/process/injection/injection.h"
#include "remote-syscall/home/calls/call.h"

namespace drover {
namespace {

using ChildEnd = ChildReply::End;
/// A child that makes no call for so long is looked at for signals.
constexpr std::chrono::milliseconds kQuietChild{100};

}  // namespace

// Without CLONE_VFORK: the parent's thread is to take signals, and may have to come home.
Result<std::int64_t> VforkChildren::make(const HollowThread& parent, const CallRequest& request) {
  const auto is_its = [&](const Child& child) { return child.hollow.parent() == parent.tid(); };
  if (std::ranges::any_of(children_, is_its))
    return malformed("vfork by a thread that is waiting for a child");
  const bool is_by_fork = asks_for_fork(request);
  const std::uint64_t asked =
      (request.arguments[0] & CLONE_PIDFD) | (request.arguments[1] & CSIGNAL);
  const std::uint64_t flags = CLONE_VM | CLONE_PTRACE | (is_by_fork ? 0 : asked);
  const ForeignAddress pidfd = parent.scratch().data();
  DROVER_TRY(const SignalMask mask, parent.thread().signal_mask());
  DROVER_TRY(Injection injection, Injection::trapping(parent.thread(), parent.scratch()));
  DROVER_TRY(const std::int64_t pid, injection.raw(SYS_clone, {flags, 0, pidfd.value()}));
  DROVER_CHECK(injection.end());
  if (pid < 0) return pid;

  MadeChild made{static_cast<std::int32_t>(pid), 0};
  DROVER_TRY(const pid_t outer, parent.inner().nested ? outer_child_id(parent.tid(), made.pid)
                                                      : Result<pid_t>(made.pid));
  children_.push_back(
      {HollowChild(outer, parent, *process_->memory, process_->actions), made.pid, is_by_fork});
  if (is_by_fork) children_.back().hollow.mark_forked();
  kill_if_failed(children_.back(), children_.back().hollow.take_up(mask));
  if ((flags & CLONE_PIDFD) != 0) {
    DROVER_TRY(made.pidfd, process_->memory->read_record<std::int32_t>(pidfd));
  }
  return std::bit_cast<std::int64_t>(made);
}

// A child that is not known has been killed, and the guest had not heard of that yet.
Status VforkChildren::on_frame(const Frame& frame) {
  if (frame.type == type(FrameType::kChildState)) {
    DROVER_TRY(const ChildState state, ChildState::decode(frame.payload));
    Child* const child = find(state.pid);
    return child != nullptr ? on_state(*child, state) : Status{};
  }
  DROVER_TRY(ChildCall call, ChildCall::decode(frame.payload));
  Child* const child = find(call.pid);
  if (child == nullptr) return {};
  DROVER_CHECK(on_call(*child, std::move(call)));
  return look();
}

VforkChildren::Child* VforkChildren::find(std::int32_t pid) {
  const auto found = std::ranges::find(children_, pid, &Child::inner_pid);
  return found != children_.end() ? &*found : nullptr;
}

Status VforkChildren::on_call(Child& child, ChildCall call) {
  if (child.call) return malformed("system call from a child that is already in one");
  child.call = std::move(call.request);
  child.actions = call.actions;
  child.heard = Clock::now();
  child.started = child.loaded = false;
  if (process_->recalling) return reply(child, ChildEnd::kHeld, kErestartnointr);
  const CallRequest& request = *child.call;
  const bool is_served = is_executed_by_child(request.number, request.arguments) &&
                         request.layout_size <= HollowChild::kRoom;
  return is_served ? Status{} : force_home(child);
}

Status VforkChildren::on_state(Child& child, const ChildState& state) {
  if (!process_->recalling || child.call || child.is_by_fork)
    return malformed("unexpected state of a child");
  if (child.hollow.rests()) kill_if_failed(child, child.hollow.load(state));
  child.loaded = true;
  return {};
}

Status VforkChildren::look() {
  for (Child& child : children_) {
    kill_if_failed(child, child.hollow.look());
    DROVER_CHECK(settle(child));
  }
  children_.remove_if(
      [](const Child& child) { return child.hollow.is_over() && !child.is_tentative(); });
  process_->recalling ? new_programs_.release_all() : new_programs_.look();
  return {};
}

Status VforkChildren::stop() {
  for (Child& child : children_) {
    child.loaded = false;
    Status stopped = child.hollow.stop();
    if (!stopped && !is_gone(stopped.error())) return stopped;
    kill_if_failed(child, stopped);
    // It may be slow to die, and the guest does not wait for long.
    if (!stopped && child.call) DROVER_CHECK(reply(child, ChildEnd::kHeld, kErestartnointr));
  }
  return look();
}

Status VforkChildren::undo_forks() {
  for (auto next = children_.begin(); next != children_.end();) {
    const auto child = next++;
    if (!child->is_tentative()) continue;
    child->hollow.kill();
    DROVER_CHECK(child->hollow.await_end());
    DROVER_TRY(const bool is_undone, reap(*child));
    DROVER_CHECK(reply(*child, is_undone ? ChildEnd::kUndone : ChildEnd::kOver, 0));
    children_.erase(child);
  }
  return {};
}

/// Not one that has died in an exec, too late for that to fail: it is the program's to wait for.
Result<bool> VforkChildren::reap(const Child& child) const {
  const HollowThread* const parent = parent_of(child);
  if (parent == nullptr) return malformed("a child of fork has no parent");
  const auto pid = static_cast<std::uint64_t>(child.inner_pid);
  DROVER_TRY(Injection injection, Injection::trapping(parent->thread(), parent->scratch()));
  DROVER_TRY(const std::int64_t reaped,
             injection.raw(SYS_wait4, {pid, 0, std::uint64_t{__WCLONE} | WNOHANG}));
  DROVER_CHECK(injection.end());
  return reaped > 0;
}

HollowThread* VforkChildren::parent_of(const Child& child) const {
  const auto found =
      std::ranges::find(*process_->threads, child.hollow.parent(), &HollowThread::tid);
  return found != process_->threads->end() ? &*found : nullptr;
}

/// Does what is due by the state that the child is in.
Status VforkChildren::settle(Child& child) {
  HollowChild& hollow = child.hollow;
  if (hollow.is_over() && child.is_tentative()) {
    if (!process_->recalling && !process_->event)
      process_->event.emplace().words = "the end of a child of fork";
    return {};
  }
  if (hollow.is_over() && child.is_by_fork)
    new_programs_.add(hollow.pid(), child.inner_pid, hollow.parent());
  if (hollow.is_over()) return reply(child, ChildEnd::kOver, 0);
  if (!hollow.rests()) return {};
  if (const auto signal = hollow.held_signal(); signal && !process_->recalling && !process_->event)
    process_->event.emplace().words =
        "signal " + std::to_string(*signal) + " in a child before its exec";
  if (const auto result = hollow.take_result()) return finish_call(child, *result);
  if (child.call) return start_call(child);
  if (!process_->recalling && Clock::now() - child.heard > kQuietChild) {
    child.heard = Clock::now();
    kill_if_failed(child, hollow.take_signals());
  }
  return {};
}

Status VforkChildren::start_call(Child& child) {
  if (process_->recalling || child.hollow.held_signal())
    return reply(child, ChildEnd::kHeld, kErestartnointr);
  HollowThread* const parent = parent_of(child);
  if (parent == nullptr) return malformed("a child of vfork has no parent");
  if (process_->view != nullptr) DROVER_CHECK(process_->view->take_back(*parent));
  child.started = true;
  kill_if_failed(child, child.hollow.start(*child.call, child.actions));
  return {};
}

Status VforkChildren::finish_call(Child& child, std::int64_t result) {
  const CallRequest& request = *child.call;
  // A security module may forbid only the traced to execute a program (SELinux: process ptrace).
  if (result == -EPERM && is_exec(request.number)) return force_home(child);
  const bool opens =
      has_any(flags_of_call(request.number, request.arguments), CallFlag::kOpensFile);
  if (opens && result >= 0 && opened_own_memory(child.hollow.pid(), result)) {
    kill_if_failed(child, child.hollow.close(static_cast<int>(result)));
    return force_home(child);
  }
  const bool is_held = process_->recalling || child.hollow.held_signal() || is_restart(result);
  return reply(child, is_held ? ChildEnd::kHeld : ChildEnd::kDone, result);
}

/// The call has had no effect, and is made again at home.
Status VforkChildren::force_home(Child& child) {
  const int number = child.call->number;
  ++process_->counters->calls[number].forced_home;
  if (!process_->event) process_->event.emplace().words = syscall_name(number);
  return reply(child, ChildEnd::kHeld, kErestartnointr);
}

Status VforkChildren::reply(Child& child, ChildEnd end, std::int64_t result) {
  ChildReply message{child.inner_pid, end, {result, {}, {}}};
  const std::optional<CallRequest> call = std::exchange(child.call, std::nullopt);
  const bool began = call && child.started && result != kErestartnointr;
  if (began) ++process_->counters->calls[call->number].served;
  Bytes data;
  if (began && (end == ChildEnd::kDone || end == ChildEnd::kHeld)) {
    DROVER_CHECK(
        read_returned(*call, result, *process_->memory, child.hollow.room(), message.reply, data));
  }
  DROVER_CHECK(process_->before_news());
  return process_->channel->send(type(FrameType::kChildReply), message.encode_head(), data);
}

// What goes wrong with a child does not cost its parent's life.
void VforkChildren::kill_if_failed(Child& child, const Status& step) {
  if (step) return;
  if (!is_gone(step.error()))
    log_warn("killing child {} of vfork: {}", child.hollow.pid(), step.error().message());
  child.hollow.kill();
}

Result<std::vector<VforkChildren::Family>> VforkChildren::coming_home() const {
  std::vector<Family> families;
  for (const Child& child : children_) {
    if (!child.loaded) return malformed("the image lacks a child of vfork");
    families.push_back({child.hollow.parent(), child.hollow.pid()});
  }
  return families;
}

// One that cannot be let go is being killed.
void VforkChildren::let_go() {
  for (Child& child : children_) kill_if_failed(child, child.hollow.let_go());
  children_.clear();
}

}  // namespace drover

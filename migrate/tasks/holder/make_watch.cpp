#include "migrate/tasks/holder/make_watch.h"

#include <fmt/format.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <climits>
#include <thread>

#include "common/kernel_file.h"
#include "common/process/memory/foreign_memory.h"
#include "common/process/proc_status.h"

namespace drover::tasks {
namespace {

/// A traced process also stops for a signal that it ignores, as under nohup(1).
bool begins_to_end(pid_t make, int signal) {
  if (!std::ranges::contains(std::array{SIGHUP, SIGINT, SIGQUIT, SIGTERM}, signal)) return false;
  const auto caught = caught_signals(make);
  return caught && (*caught & signal_bit(signal)) != 0;
}

/// The thread of an earlier watch may still be exiting, and stays the tracer until it has.
Result<TracedThread> seize(pid_t make) {
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(1))) {
    const auto status = ProcStatus::read(make);
    const auto tracer = status ? status->decimal("TracerPid").value_or(0) : 0;
    if (!read_kernel_text(fmt::format("/proc/self/task/{}/comm", tracer))
             .starts_with(kMakeWatchThread))
      return TracedThread::seize(make, PTRACE_O_TRACESYSGOOD);
  }
}

std::string name_at(pid_t process, std::uint64_t address) {
  std::array<char, PATH_MAX + 1> name{};
  ForeignMemory(process, {})
      .read_as_process(ForeignAddress(address),
                       std::as_writable_bytes(std::span(name).first(PATH_MAX)));
  return name.data();
}

}  // namespace

MakeWatch::MakeWatch(pid_t make, Tracer tracer) : make_(make) {
  if (tracer == Tracer::kCaller) {
    state_ = State::kTracing;
    return;
  }
  const auto run = [](void* watch) -> void* {
    static_cast<MakeWatch*>(watch)->trace();
    return nullptr;
  };
  if (::pthread_create(&thread_.emplace(), nullptr, run, this) != 0) {
    thread_.reset();
    set_state(State::kEnded);
  }
  std::unique_lock lock(mutex_);
  changed_.wait(lock, [this] { return state_ != State::kStarting; });
}

// The end of the thread detaches make without stopping it. A signal for which it has just stopped
// is delivered, since no wait has consumed that stop (wait_task_stopped() in kernel/exit.c).
MakeWatch::~MakeWatch() {
  if (!thread_) return;
  ::pthread_cancel(*thread_);
  ::pthread_join(*thread_, nullptr);
}

wire::Targets MakeWatch::targets() const {
  const std::lock_guard lock(mutex_);
  wire::Targets targets;
  targets.mutable_names()->Assign(targets_.begin(), targets_.end());
  return targets;
}

// The thread notes a signal before it ends the stop for it, so this order misses none.
bool MakeWatch::has_taken_signal() const {
  siginfo_t stop{};
  ::waitid(P_PID, make_, &stop, WSTOPPED | WNOWAIT | WNOHANG | __WALL);
  return begins_to_end(make_, stop.si_status) || has_seen_signal_;
}

MakeWatch::State MakeWatch::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

void MakeWatch::set_state(State state) {
  const std::lock_guard lock(mutex_);
  state_ = state;
  changed_.notify_all();
}

// A request fails only if make has been killed, which the next wait reports.
void MakeWatch::trace() {
  ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, nullptr);
  ::pthread_setname_np(::pthread_self(), kMakeWatchThread);
  const auto make = seize(make_);
  if (make) set_state(State::kTracing);
  while (make) {
    const Stop stop = await_stop();
    if (stop.gone()) break;
    pass_on(*make, stop);
  }
  set_state(State::kEnded);
}

void MakeWatch::pass_on(const TracedThread& make, const Stop& stop) {
  if (stop.kind == Stop::Kind::kSyscall) note_call(make);
  const int signal = stop.kind == Stop::Kind::kSignal ? stop.signal : 0;
  if (begins_to_end(make_, signal)) has_seen_signal_ = true;
  if (stop.kind == Stop::Kind::kGroupStop)
    static_cast<void>(make.listen());
  else
    static_cast<void>(has_seen_signal_ ? make.resume_to_syscall(signal) : make.resume(signal));
}

/// The thread can be canceled only here.
Stop MakeWatch::await_stop() const {
  siginfo_t info{};
  ::pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, nullptr);
  TEMP_FAILURE_RETRY(::waitid(P_PID, make_, &info, WEXITED | WSTOPPED | WNOWAIT | __WALL));
  ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, nullptr);
  return Stop::from_wait_status(info.si_code == CLD_TRAPPED ? W_STOPCODE(info.si_status) : SIGKILL);
}

/// An empty name comes from fstat(3).
void MakeWatch::note_call(const TracedThread& make) {
  Registers call{};
  if (!make.read_registers(call)) return;
  const bool is_second = call.orig_rax == SYS_newfstatat || call.orig_rax == SYS_statx;
  if (!is_second && call.orig_rax != SYS_stat) return;
  std::string name = name_at(make_, is_second ? call.rsi : call.rdi);
  const std::lock_guard lock(mutex_);
  if (!name.empty()) targets_.insert(std::move(name));
}

std::shared_ptr<MakeWatch> MakeWatches::of(pid_t make) {
  const std::lock_guard lock(mutex_);
  std::erase_if(watches_, [](const auto& entry) { return entry.second.expired(); });
  std::shared_ptr<MakeWatch> watch = watches_[make].lock();
  if (!watch || !watch->is_tracing())
    watches_[make] = watch = std::make_shared<MakeWatch>(make, MakeWatch::Tracer::kOwnThread);
  return watch->is_tracing() ? watch : nullptr;
}

std::shared_ptr<MakeWatch> MakeWatches::add_traced(pid_t make) {
  const auto watch = std::make_shared<MakeWatch>(make, MakeWatch::Tracer::kCaller);
  const std::lock_guard lock(mutex_);
  std::erase_if(watches_, [](const auto& entry) { return entry.second.expired(); });
  watches_[make] = watch;
  return watch;
}

}  // namespace drover::tasks

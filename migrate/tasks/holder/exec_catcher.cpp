#include "migrate/tasks/holder/exec_catcher.h"

#include <poll.h>
#include <sched.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/wait.h>

#include <future>

#include "common/daemon_priority.h"
#include "common/process/proc_stat.h"
#include "migrate/process_tree.h"
#include "migrate/tasks/holder/held_task.h"

namespace drover::tasks {
namespace {

/// One may never run, on a CPU that real-time work fills.
constexpr std::chrono::milliseconds kWatchersStartWithin{200};

/// sched_setattr(2)
struct SchedulingAttributes {
  std::uint32_t size = sizeof(SchedulingAttributes), policy = SCHED_OTHER;
  std::uint64_t flags = 0;
  std::int32_t nice = 0;
  std::uint32_t priority = 0;
  std::uint64_t runtime_ns = 0, deadline_ns = 0, period_ns = 0;

  bool take() const { return ::syscall(SYS_sched_setattr, 0, this, 0) == 0; }
};

// A control group may have no real-time budget. Since Linux 6.12 a short slice then helps to
// preempt (the kernel's scheduler/sched-eevdf.rst).
void take_precedence_on(int cpu) {
  constexpr std::uint64_t kShortestSliceNs = 100'000;
  cpu_set_t one{};
  CPU_SET(cpu, &one);
  ::sched_setaffinity(0, sizeof one, &one);
  if (!SchedulingAttributes{.policy = SCHED_FIFO, .priority = 1}.take())
    SchedulingAttributes{.nice = PRIO_MIN, .runtime_ns = kShortestSliceNs}.take();
}

/// To sleep would let the process run.
std::unique_lock<std::mutex> lock_eagerly(std::mutex& mutex) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::microseconds(100);
  while (std::chrono::steady_clock::now() < end)
    if (mutex.try_lock()) return {mutex, std::adopt_lock};
  return std::unique_lock(mutex);
}

}  // namespace

ExecCatcher::ExecCatcher(Holding& holding, std::unique_ptr<ProcessEvents> events)
    : holding_(holding), events_(std::move(events)) {
  ::sched_getaffinity(0, sizeof all_cpus_, &all_cpus_);
  std::vector<std::future<void>> watchers;
  for (int cpu = 0; cpu < std::min(::get_nprocs_conf(), CPU_SETSIZE); ++cpu) {
    std::promise<void> ready;
    watchers.push_back(ready.get_future());
    threads_.start([this, cpu, ready = std::move(ready)]() mutable {
      take_precedence_on(cpu);
      ready.set_value();
      watch(cpu);
    });
  }
  // On a busy node the first job could otherwise exec before they have run.
  const auto deadline = std::chrono::steady_clock::now() + kWatchersStartWithin;
  for (const auto& watcher : watchers) watcher.wait_until(deadline);
}

ExecCatcher::~ExecCatcher() {
  {
    const std::lock_guard lock(holding_.processes_mutex);
    holding_.is_ending = true;
  }
  recording_.notify_all();
  end_.put(true);
  threads_.wait_for_all();
}

void ExecCatcher::add_job(const control::AddJob& job) {
  std::map<pid_t, std::string> commands{{job.pid(), ""}};
  if (job.with_descendants())
    for (const ProcessGlance& process : glance_at_trees({job.pid()})) commands[process.pid];
  const auto shared = std::make_shared<const control::AddJob>(job);
  for (auto& [pid, command] : commands)
    if (const auto stat = ProcStat::read(pid)) command = stat->command();
  const std::lock_guard lock(holding_.processes_mutex);
  if (!std::exchange(is_recording_, true)) events_->record(true);
  take_events();  // its own fork would replace it
  for (const auto& [pid, command] : commands)
    if (::getpgid(pid) >= 0) holding_.processes.add(shared, pid, command);
  recording_.notify_all();
}

bool ExecCatcher::tend() {
  const std::lock_guard lock(holding_.processes_mutex);
  if (!is_recording_) return false;
  if (std::exchange(has_lost_events_, false))
    for (const pid_t pid : holding_.processes.pids())
      if (::getpgid(pid) < 0) take_event(holding_, {ProcessEvent::Kind::kExit, pid});
  events_->follow_cpus();
  is_recording_ = !holding_.processes.empty();
  if (!is_recording_) events_->record(false);
  return is_recording_;
}

void ExecCatcher::watch(int cpu) {
  while (auto candidate = await_candidate(cpu)) {
    auto process = held_ < kMostHeld ? StandIn::seize(candidate->pid) : std::nullopt;
    if (process && threads_.start([this, cpu] { watch(cpu); })) {
      ++held_;
      SchedulingAttributes{.nice = kDaemonNiceness}.take();
      ::sched_setaffinity(0, sizeof all_cpus_, &all_cpus_);
      HeldTask(holding_, *std::move(candidate), *std::move(process)).run();
      --held_;
      return;
    }
    if (process) {
      process->is_fresh();
      process->release();
      ::waitpid(candidate->pid, nullptr, WNOHANG | __WALL | __WNOTHREAD);  // if it was killed
    }
    const std::lock_guard lock(holding_.processes_mutex);
    holding_.processes.note_ordinary(candidate->pid, std::nullopt);
  }
}

// A CPU that was offline has a new event, and has let this thread go.
std::optional<Candidate> ExecCatcher::await_candidate(int cpu) {
  constexpr int kLookAgainMs = 1000;
  for (;;) {
    std::unique_lock lock = lock_eagerly(holding_.processes_mutex);
    recording_.wait(lock, [this] { return is_recording_ || holding_.is_ending; });
    if (holding_.is_ending) return std::nullopt;
    take_events();
    if (!candidates_.empty()) {
      Candidate newest = std::move(candidates_.back());
      candidates_.pop_back();
      return newest;
    }
    std::array<pollfd, 2> waits{{{events_->fd_of(cpu), POLLIN, 0}, {end_.fd(), POLLIN, 0}}};
    lock.unlock();
    if (::sched_getcpu() != cpu) take_precedence_on(cpu);
    ::poll(waits.data(), waits.size(), kLookAgainMs);
  }
}

void ExecCatcher::take_events() {
  const ProcessEvents::Batch batch = events_->take();
  has_lost_events_ = has_lost_events_ || batch.lost;
  for (const ProcessEvent& event : batch.events)
    if (auto candidate = take_event(holding_, event)) candidates_.push_back(*std::move(candidate));
}

}  // namespace drover::tasks

#include "migrate/migrated/requests/peak_memory.h"

#include <fmt/format.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <system_error>
#include <thread>

#include "common/clock.h"
#include "common/kernel_file.h"
#include "common/process/proc_status.h"

namespace drover {
namespace {

/// Measuring takes no more than this part of a CPU: the first while a peak, or the resident
/// size of its job, grows by a tenth of that peak; else the second.
constexpr int kRestWhileGrowing = 50, kRestWhileSteady = 400;

std::uint64_t proportional_bytes(const std::vector<PeakMemory::Process>& processes) {
  std::map<pid_t, std::uint64_t> kib;
  for (const PeakMemory::Process& process : processes) {
    if (syscall(SYS_kcmp, process.pid, process.parent, KCMP_VM, 0, 0) == 0) continue;  // vfork(2)
    const ProcStatus sizes(read_kernel_text(fmt::format("/proc/{}/smaps_rollup", process.pid)));
    kib[process.pid] = sizes.decimal("Pss").value_or(0);
  }
  // The share of one that has let go of its memory meanwhile has been counted for later ones, too.
  std::uint64_t sum = 0;
  for (const auto& [pid, share] : kib)
    if (const auto status = ProcStatus::read(pid))
      sum += std::min(share, status->decimal("VmRSS").value_or(0));
  return sum << 10;
}

}  // namespace

void PeakMemory::add(const std::shared_ptr<JobRoot>& job, const std::vector<Process>& processes) {
  Sum sum{job};
  std::uint64_t resident = 0, largest = 0;
  std::map<std::string, std::uint64_t> files;
  for (const Process& process : processes) {
    if (process.away_on.empty()) {
      sum.at_home.push_back(process);
      resident += process.rss_bytes;
      largest = std::max(largest, process.rss_bytes);
    } else {
      const std::uint64_t file_bytes = std::min(process.file_bytes, process.rss_bytes);
      sum.bytes += process.rss_bytes - file_bytes;
      files[process.away_on] = std::max(files[process.away_on], file_bytes);
    }
  }
  for (const auto& [node, bytes] : files) sum.bytes += bytes;
  job->usage.raise_peak(sum.bytes + largest);
  sum.most_bytes = sum.bytes + resident;
  if (sum.most_bytes <= job->usage.peak_bytes()) return;
  const auto last = most_when_measured_.find(job);
  grows_ = grows_ || last == most_when_measured_.end() ||
           sum.most_bytes > last->second + job->usage.peak_bytes() / 10;
  wanted_.push_back(std::move(sum));
}

void PeakMemory::measure(double cpus) {
  std::vector<Sum> wanted = std::exchange(wanted_, {});
  if (measured_.valid()) {
    if (measured_.wait_for(Clock::duration::zero()) != std::future_status::ready) return;
    last_ = measured_.get();
    grows_ = false;
    most_when_measured_.clear();
    for (const Sum& sum : last_.sums) {
      const auto job = sum.job.lock();
      if (!job) continue;
      most_when_measured_[job] = sum.most_bytes;
      grows_ = grows_ || sum.bytes > job->usage.peak_bytes() * 11 / 10;
      job->usage.raise_peak(sum.bytes);
    }
  }
  const double rest = (grows_ ? kRestWhileGrowing : kRestWhileSteady) / std::min(1.0, cpus);
  if (wanted.empty() || Clock::now() < last_.when + static_cast<int>(rest) * last_.cpu_time) return;
  std::packaged_task<Measured()> task([sums = std::move(wanted)]() mutable {
    for (Sum& sum : sums) sum.bytes += proportional_bytes(sum.at_home);
    const std::chrono::nanoseconds used(now_ns(CLOCK_THREAD_CPUTIME_ID));
    return Measured{std::move(sums), Clock::now(), used};
  });
  measured_ = task.get_future();
  try {
    std::thread(std::move(task)).detach();  // a process may hold its lock for good
  } catch (const std::system_error&) {
    measured_ = {};  // there may be a thread for the next sample
  }
}

}  // namespace drover

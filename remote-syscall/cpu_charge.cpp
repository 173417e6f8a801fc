#include "remote-syscall/cpu_charge.h"

#include <algorithm>

#include "common/log.h"

namespace drover {

// Once it has begun, a P that did not come home after all tells what was charged as well.
Status CpuCharge::begin(const std::function<Result<ShownCpuTime>()>& shown) {
  if (std::exchange(begun_, true)) return {};
  auto kernel = KernelAccounting::open();
  if (!kernel || !kernel->find()) return {};
  DROVER_TRY(own_, shown());
  kernel_ = *std::move(kernel);
  charges_ = true;
  return {};
}

void CpuCharge::bring_up_to(const CpuTime& used) {
  if (!kernel_) return;
  shown_.show(used);
  const std::uint64_t user = shown_.user - charged_.user;
  const std::uint64_t system = shown_.system - charged_.system;
  if (user + system == 0) return;
  Status done = kernel_->charge(pid_, user, system);
  // It has been unloaded: for good, or for another version of it.
  if (!done && done.error().code == ENOENT && kernel_->find())
    done = kernel_->charge(pid_, user, system);
  if (done) {
    charged_ += {user + system, user, system};
  } else if (done.error().code != ENOENT && done.error().code != ESRCH) {
    log_warn("CPU time of process {} is not counted at home: {}", pid_, done.error().message());
    kernel_.reset();
  }
}

// A module that refuses, being too old, still counts CPU time, and may yet be replaced.
void CpuCharge::raise_peak(std::uint64_t kib) {
  peak_kib_ = std::max(peak_kib_, kib);
  if (kernel_ && kib != 0 && peak_kib_ > charged_peak_kib_ && kernel_->raise_peak(pid_, peak_kib_))
    charged_peak_kib_ = peak_kib_;
}

std::optional<ShownCpuTime> CpuCharge::own() {
  if (!charges_) return std::nullopt;
  if (const auto used = cpu_time_of_process(pid_)) own_.show(*used - charged_);
  return own_;
}

}  // namespace drover

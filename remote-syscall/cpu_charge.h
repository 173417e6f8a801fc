// The CPU time that a process uses away, counted by home's kernel as P's, where that has the module
// mos_acct: so ps, top and the parent's wait4(2) tell of it. Likewise its peak memory.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>

#include "kmod/client/kernel_accounting.h"
#include "remote-syscall/cpu_account.h"

namespace drover {

/// For one absence of P, which the caller traces.
class CpuCharge {
 public:
  explicit CpuCharge(pid_t pid) : pid_(pid) {}

  /// P is about to be away. Without the module, nothing is charged in this absence; with it,
  /// `shown` is to say what getrusage(2) tells of P.
  Status begin(const std::function<Result<ShownCpuTime>()>& shown);
  /// The body has used so much in all: what is new of that is charged. What the kernel does not
  /// take is, with the next.
  void bring_up_to(const CpuTime& used);
  /// A body has had so much resident memory; 0 says nothing.
  void raise_peak(std::uint64_t kib);
  /// Of all bodies of this absence. It is known without the module, too.
  std::uint64_t peak_kib() const { return peak_kib_; }

  /// What P's clocks show besides what P has used itself.
  const CpuTime& charged() const { return charged_; }
  /// What P has used itself, as getrusage(2) would show it. Nothing if it does, for nothing is
  /// charged.
  std::optional<ShownCpuTime> own();

 private:
  pid_t pid_;
  std::optional<KernelAccounting> kernel_;
  bool begun_ = false;
  bool charges_ = false;
  CpuTime charged_;
  ShownCpuTime shown_;  // of the body
  ShownCpuTime own_;
  std::uint64_t peak_kib_ = 0;
  std::uint64_t charged_peak_kib_ = 0;
};

}  // namespace drover

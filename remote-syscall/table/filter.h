// The body's seccomp filter, made from the system call table.
#pragma once

#include <linux/filter.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

#include "common/foreign_address.h"

namespace drover {

/// The memory of a body that differs from home's, as far as that is settled when the body is built.
struct DifferentRanges {
  std::vector<ForeignRange> at_home;
  std::vector<ForeignRange> locked;
  /// Any that getrandom(2) fills: its bytes are to be recorded.
  bool random = false;
  /// Any that getcpu(2) and rseq(2) fill: the numbers are emulated.
  bool cpu_numbers = false;
  /// Whether a call is held in any case, because the process's own filters may deny it.
  std::function<bool(int number)> may_be_denied{};
  /// If there are any, clocks are recorded: a call that reads one is held unless it is made in
  /// these few pages, which are the vDSO's and ours. And the guest may use PR_SET_TSC.
  std::vector<ForeignRange> code_with_clocks{};
  /// Whether waits for futexes are held if they have a timeout.
  bool timed_waits = false;
  /// Where this is the instruction pointer, any clock may be read, also one of CPU time.
  ForeignAddress logged_reading{};
  std::vector<ForeignRange> moved_shared{};
  std::vector<ForeignRange> of_base{};
};

/// clock_gettime(2), gettimeofday(2) and time(2).
bool is_clock_call(int number);
/// Whether this is a local call that came after Linux 5.14, and that this kernel lacks; home may
/// have it. The first use, by `build_filter`, asks the kernel.
bool lacks_local_call(int number);
/// Which argument may be a timeout, if the call can wait for a futex.
std::optional<std::size_t> futex_timeout_argument(int number);

/// The filter of the process `pid` (as it sees itself): SECCOMP_RET_ALLOW for what the table
/// calls local, SECCOMP_RET_USER_NOTIF for everything else: other classes, unknown numbers,
/// x32 and 32-bit calls. Where `ours` is the instruction pointer, what the guest makes
/// the body execute is allowed too: clone3(2), close(2), recvmsg(2), rt_sigaction(2), mmap(2) of a
/// file, and the calls that change the signal mask. See
/// Documentation/userspace-api/seccomp_filter.rst.
///
/// Elsewhere a local call is held, too, if it may be about memory that differs (local_addresses.h).
/// One for which a file differs always may: a filter cannot know where files will be mapped. The
/// addresses of home_pages.h count as memory at home in every body.
///
/// A negative number gives ENOSYS at once, as in any kernel. It cannot wait for the guest or go
/// home: -1 stands for "in no call", and is never restarted (arch/x86/kernel/signal.c).
std::vector<sock_filter> build_filter(std::int32_t pid, ForeignAddress ours,
                                      const DifferentRanges& different = {});

}  // namespace drover

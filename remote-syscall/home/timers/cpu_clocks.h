// The CPU clocks of a process that is away: what P uses, and what its guests report.
#pragma once

#include <map>
#include <optional>

#include "common/process/inner_ids.h"
#include "remote-syscall/cpu_charge.h"
#include "remote-syscall/cpu_clock_id.h"
#include "remote-syscall/cpu_messages.h"

namespace drover {

/// What is told in pieces, by one guest after the other: each goes on where the last one ended, or
/// begins anew.
class ReportedCpuTime {
 public:
  void report(const CpuTime& used);
  /// Less may be reported for a while: work is being done again, and does not count twice.
  void note_replay() { repeats_ = true; }
  CpuTime total() const { return elsewhere_ + last_; }

 private:
  bool repeats_ = false;
  CpuTime elsewhere_;
  CpuTime last_;
};

class HomeCpuClocks {
 public:
  /// The clocks, read at most once.
  class Now {
   public:
    explicit Now(const HomeCpuClocks& clocks) : clocks_(&clocks) {}
    /// For finding the timers that are due, which happens after each call. To read a thread's clock
    /// takes two files of /proc, so its last reading is used until P has run for another tick. A
    /// timer is then at most a tick late, as it is in the kernel, and never early.
    static Now within_a_tick(const HomeCpuClocks& clocks);
    /// As P's kernel has it.
    std::uint64_t home(const CpuClockId& id);
    /// Without what was charged to P.
    std::uint64_t own(const CpuClockId& id);
    std::uint64_t away(const CpuClockId& id) const;
    std::uint64_t both(const CpuClockId& id) { return own(id) + away(id); }

   private:
    const CpuTime& of_process();
    const CpuTime& of_thread(std::int32_t tid);

    const HomeCpuClocks* clocks_;
    bool is_exact_ = true;
    std::optional<CpuTime> process_;
    std::map<std::int32_t, CpuTime> threads_;
  };

  explicit HomeCpuClocks(pid_t pid) : pid_(pid), inner_(InnerIds::of(pid)), charge_(pid) {}

  pid_t pid() const { return pid_; }
  pid_t inner_pid() const { return inner_.pid; }
  /// Threads are known here by their inner ids. 0: there is no such thread.
  pid_t outer_id(std::int32_t tid) const;

  /// What the body has used.
  void told(const CpuUsedMessage& message);
  void note_replay();
  /// Has that counted as P's.
  void charge_all() { charge_.bring_up_to(process_.total()); }
  CpuCharge& charge() { return charge_; }
  const CpuTime& charged() const { return charge_.charged(); }
  /// All of that is to count no more.
  void forget_away();
  void thread_ended(std::int32_t tid);

 private:
  /// The last reading of a thread's clocks at home, and P's run time just before that.
  struct Reading {
    CpuTime used;
    std::uint64_t process_ns = 0;
  };

  pid_t pid_;
  InnerIds inner_;
  CpuCharge charge_;
  ReportedCpuTime process_;
  std::map<std::int32_t, ReportedCpuTime> threads_;
  mutable std::map<std::int32_t, Reading> readings_;
};

}  // namespace drover

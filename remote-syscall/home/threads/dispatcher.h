// Decides whether what a thread of the body sends home is executed now, and by whom: for a call by
// the HomeHandler of its row in the table. Every request of the program's passes here, after the
// signals that came before it; whatever is served without a stop of P, in `execute_in_deputy`.
#pragma once

#include <functional>
#include <optional>

#include "common/process/injection/scratch.h"
#include "common/result.h"
#include "common/wire.h"
#include "remote-syscall/home/calls/call.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/parking.h"
#include "remote-syscall/home/process/process.h"
#include "remote-syscall/home/signals/monitor.h"
#include "remote-syscall/home/signals/signals.h"
#include "remote-syscall/memory_access.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

class HomeDispatcher {
 public:
  /// All outlive this.
  HomeDispatcher(HollowThread& thread, HomeProcess& process, HomeParking& parking, HomeCall& call,
                 HomeSignals& signals, HollowMonitor& monitor)
      : thread_(&thread),
        process_(&process),
        parking_(&parking),
        call_(&call),
        signals_(&signals),
        monitor_(&monitor) {}

  /// A kCall frame of the thread has come, whose tid has been read. The call is replied to, or has
  /// been begun in P: then the HollowMonitor sees to its reply.
  Status on_call(WireReader& reader);
  /// The thread touches memory that stays home. It is answered at once.
  Status on_access(MemoryAccess& access);
  /// The thread has added to a semaphore, and gone on. It is made in a recall, too.
  Status on_addition(const SemaphoreAddition& addition);
  /// Has the stopped thread make another one, as clone(2) with these flags would. Nothing if there
  /// is no room for it.
  Result<std::optional<std::int64_t>> add_thread(std::uint64_t wanted_flags);

 private:
  bool is_served(HomeHandler handler) const;
  Status before_execution(bool goes_on);
  /// False: it has not been executed.
  Result<bool> execute_in_deputy(HomeHandler handler);
  /// False: it has not been replied to.
  Result<bool> look_ahead(std::uint8_t mode);
  Status execute_in_p(bool goes_on);
  Status map_file();
  Status fail_or_go_home();
  Status unmap_shared();
  Status make_thread();
  std::optional<Scratch> scratch_for_thread() const;
  Status make_child();
  Status exec();
  std::optional<Scratch> free_scratch() const;
  Result<MemoryAccessed::End> execute_access(MemoryAccess& access);

  HollowThread* thread_;
  HomeProcess* process_;
  HomeParking* parking_;
  HomeCall* call_;
  HomeSignals* signals_;
  HollowMonitor* monitor_;
};

}  // namespace drover

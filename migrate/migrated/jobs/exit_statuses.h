// How the first processes of jobs end, which are no children of Drover's. Before Linux 6.15 a pidfd
// does not tell (tools/mosrun/lock_holder.h), but the process events connector does
// (proc_exit_connector in drivers/connector/cn_proc.c). That works only in the machine's first
// namespaces; elsewhere the statuses stay unknown.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <functional>
#include <map>
#include <memory>

#include "common/event_loop.h"
#include "common/owned_fd.h"
#include "common/result.h"
#include "migrate/migrated/jobs/lineage.h"

namespace drover {

class ExitStatuses {
 public:
  /// The loop outlives this.
  explicit ExitStatuses(EventLoop& loop) : loop_(loop) {}
  ExitStatuses(const ExitStatuses&) = delete;
  ExitStatuses& operator=(const ExitStatuses&) = delete;
  ~ExitStatuses() { stop_listening(); }

  /// Sets `root->wait_status` when that process ends. To ask twice does no harm.
  void watch(const std::shared_ptr<JobRoot>& root);
  /// While none is watched, the kernel makes no events for us.
  void keep_only(const std::function<bool(const JobRoot&)>& wanted);

  /// Up to so many the kernel picks their exits. With more we read all of the machine's: a socket's
  /// filter has to fit into net.core.optmem_max.
  static constexpr std::size_t kMostFiltered = 200;

 private:
  Status listen();
  void stop_listening();
  void set_filter() const;
  void take_events();

  EventLoop& loop_;
  std::map<pid_t, std::shared_ptr<JobRoot>> roots_;
  OwnedFd socket_;
  EventLoop::Hold watch_;  // before the socket goes
};

}  // namespace drover

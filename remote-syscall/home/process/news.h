// A body works with copies of what is at home, and with credit. Before it learns anything that may
// tell of others, and now and then, home makes sure that these still hold.
#pragma once

#include "remote-syscall/home/process/process.h"

namespace drover {

class FileWatch {
 public:
  /// `process` outlives this.
  explicit FileWatch(HomeProcess& process) : process_(process) {}

  /// Sees whether the body's mapped files and its credit still hold, if that is due.
  Status look();
  std::chrono::milliseconds time_until_look() const;
  void make_due() { looked_ = {}; }
  /// Looks at its mapped files now: false if the body has been stopped for good because of them.
  Result<bool> may_run();
  /// Readable when a pipe with credit has lost its reader; -1 if there has been none.
  int lost_readers() const { return process_.writes.lost_readers(); }

 private:
  std::chrono::milliseconds period() const;

  HomeProcess& process_;
  std::chrono::steady_clock::time_point looked_ = std::chrono::steady_clock::now();
};

}  // namespace drover

// Keeps the lineage of jobs up to date: by the kernel's events, and by a scan of /proc for what
// these have not told. A scan misses a process whose parent has ended since the scan before.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "common/event_loop.h"
#include "migrate/migrated/jobs/exec_watch.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/records.h"
#include "migrate/process_events.h"
#include "migrate/process_tree.h"

namespace drover {

class DescendantWatch {
 public:
  /// A kernel that refuses its events is no error: the log says so. All three outlive this.
  DescendantWatch(EventLoop& loop, JobRegistry& jobs, RecordStore& records);

  /// To be called before a process becomes a job. Without jobs it stops by itself: then the node's
  /// forks cost nothing.
  void start();
  /// Takes the events that wait. Cheap enough for every request.
  void catch_up();
  /// The same, and makes sure that the lineage has this process if it belongs to a job.
  void catch_up_with(pid_t pid);
  /// Makes the lineage fit for a list of who is there.
  void refresh();

  /// Looks in /proc for what the events have not told, as the children of a job that was restored.
  void scan();

  /// Calls `answer` with Lineage::starts() as soon as that is not `after`.
  void await_start(std::uint64_t after, std::function<void(std::uint64_t)> answer);
  ExecWatch& execs() { return execs_; }

  /// Finds the descendants that the migrated before has written down, and what they have started
  /// since. The jobs have been restored.
  void resume();
  /// For the next migrated. Done after each periodic scan, too.
  void write_down();

  /// The first event after a quiet time is taken at once. Then there is a pause, which doubles
  /// while more come: a configure script makes thousands in a second, and to wake costs more than
  /// all that is done with one. It does not double while loadd waits for a build's next compiler.
  static constexpr std::chrono::milliseconds kFirstPause{2};
  static constexpr std::chrono::milliseconds kLongestPause{16};
  static constexpr std::chrono::milliseconds kScan{1000};
  /// Of more who wait for a start the first is answered: it has probably hung up.
  static constexpr std::size_t kMostWaiting = 16;

 private:
  bool take_events();
  void pause();
  void pause_for(std::chrono::milliseconds length);
  void end_pause(std::chrono::milliseconds length);
  void scan_instead_of_events();
  void take_glances(std::span<const ProcessGlance> processes);
  void examine_new();
  void sweep();
  void tend();
  void tell_starts();

  EventLoop& loop_;
  JobRegistry& jobs_;
  RecordStore& records_;
  ExecWatch execs_{loop_, jobs_.lineage()};
  std::unique_ptr<ProcessEvents> events_;  // null: the kernel has refused, or would
  EventLoop::Hold watch_;                  // before the events go
  EventLoop::Hold pause_;
  EventLoop::Hold timer_;
  std::map<std::string, std::string> written_;  // the records, by job
  std::deque<std::function<void(std::uint64_t)>> waiting_;
  std::size_t periods_unscanned_ = 0;
  std::uint64_t awaited_ = 0;  // the count that they know
};

}  // namespace drover

// One task on its node, from its start to its log. It is served by a thread of its own.
#pragma once

#include <deque>
#include <memory>

#include "migrate/tasks/host/fuse_server.h"
#include "migrate/tasks/host/task_streams.h"
#include "migrate/tasks/host/task_waits.h"
#include "migrate/tasks/host/view_delay.h"
#include "migrate/tasks/mailbox.h"

namespace drover::tasks {

/// What all tasks of a host have in common.
struct Hosting {
  HomeFiles& files;
  Launcher& launcher;
  TaskIds ids;
  std::string cpuid;  ///< as in ToInit
};

/// What other threads share with a task's.
struct TaskContact {
  Mailbox<wire::ToHost> orders;
  std::atomic<std::uint64_t> cpu_ns = 0, memory_bytes = 0;
  std::atomic<std::uint64_t> bytes = 0;  ///< as in Outcome
  std::atomic<bool> is_abandoned = false;
  std::atomic<std::optional<std::uint32_t>> outlived_signals;  ///< as in Progress
  std::atomic<std::shared_ptr<const std::string>> program;     ///< the youngest, once it is known
  TaskWaits waits;
  std::deque<std::uint64_t> waited_at_looks{
      0};  ///< of the last second; belongs to the link's thread
  std::function<void(wire::ToHome)> tell_home;  ///< adds the task's number
};

class HostedTask {
 public:
  /// It is discarded once so many more samples have found it idle than not: it may be waiting for
  /// an effect of another task, or for an answer to one of its own.
  static constexpr int kMostIdleSamples = 3;
  /// After a signal from home: a discard would lose what its handler does.
  static constexpr int kMostIdleSamplesAtEnd = 50;
  /// A name costs home about so much. One that walks a tree, and uses less CPU time than that for
  /// each name beyond the first ones, is better off there.
  static constexpr std::uint64_t kHomeNsOfName = 200'000, kFreeWalkedNames = 500;
  /// Likewise for a call that stops for the tracer, which takes about a third of this.
  static constexpr std::uint64_t kNsOfTracedCall = 100'000, kFreeTracedCalls = 5000;

  HostedTask(const Hosting& hosting, wire::Start start, TaskContact& contact);

  /// Fills `log` unless the task is discarded. What is left of it is killed when this goes.
  wire::Outcome run(wire::Log& log);

 private:
  Status launch();
  void serve();
  void serve_request();
  void hear_init();
  void hear_home();
  void tell_of_group() const;
  void note_signal(const wire::Signal& signal);
  void note_delivery(const wire::Delivery& delivery);
  bool close_unread_streams();
  wire::Reaction reaction();
  void take_hints(const wire::Stale& stale);
  void note_delay(ViewDelay::Clock::time_point since);
  void tell_activity(const wire::Sample& sample);
  void judge(const wire::Sample& sample);
  FuseServer::Device fuse_device();

  const Hosting& hosting_;
  wire::Start start_;
  TaskContact& contact_;
  View view_{hosting_.files, start_, hosting_.ids};
  FileAccess files_{view_};
  NameChanges names_{view_};
  TaskStreams streams_{view_};
  OwnedFd device_;
  FuseServer fuse_{view_, files_, names_, fuse_device()};
  std::optional<LocalSocket> init_;
  std::optional<wire::Outcome> outcome_;
  std::int64_t served_ns_ = 0;  // by the wall clock, like samples
  /// For a limit that has expired: one that leaves less to spare is missed on a busy home, too.
  ViewDelay delay_{10, std::chrono::milliseconds(10)};
  /// For a wait with a timeout, of which it is not known whether it expires. Java and Go always
  /// have some.
  ViewDelay gross_delay_{2, std::chrono::milliseconds(50)};
  bool may_have_timed_out_ = false;
  int idle_samples_ = 0;
  wire::Activity activity_;  // as it was last told
  ViewDelay::Clock::time_point activity_told_ = ViewDelay::Clock::now();
  bool is_signaled_ = false;
  int undelivered_signals_ = 0;
  bool is_make_ending_ = false;
  std::set<std::uint32_t> unread_streams_;  // that are still to be closed
  bool has_lost_reader_ = false;
  /// When a signal came after which home does not start the program again.
  std::optional<ViewDelay::Clock::time_point> interrupted_;
};

}  // namespace drover::tasks

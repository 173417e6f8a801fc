// The kernel's word of every fork, exec and exit on this node: the side-band records of a perf
// event that counts nothing (PERF_COUNT_SW_DUMMY in perf_event_open(2)). No process is traced or
// stopped for them.
//
// The events are each CPU's. Those that a job inherits would be copied by each of its forks,
// once for each CPU, and would end at a setuid program.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

struct ProcessEvent {
  enum class Kind : std::uint8_t {
    kFork,
    kExec,
    kExit,  ///< of its first thread: others may go on, and one of them may execute a program
  };
  Kind kind = Kind::kFork;
  pid_t pid = 0;
  pid_t parent = 0;          ///< kFork: the process that called it
  std::int64_t when_ns = 0;  ///< wall clock
  std::string command{};     ///< kExec: the program's name
};

class ProcessEvents {
 public:
  /// Locked for each CPU, a power of two: room for the events of about 1100 processes.
  static constexpr std::size_t kRingPages = 32;

  /// Needs CAP_PERFMON or CAP_SYS_ADMIN in the first user namespace. Nothing is recorded before
  /// `record(true)`, unless events cannot be switched: then it records until `record(false)`.
  static Result<std::unique_ptr<ProcessEvents>> open();
  ~ProcessEvents();

  void record(bool on);

  /// Becomes readable with an event, and is so for one poll.
  int fd() const { return epoll_.get(); }
  /// Likewise for one CPU, instead; negative if that is offline. It lasts until `follow_cpus`.
  int fd_of(int cpu) const;
  /// Whether it does. To wake a reader the kernel interrupts itself, even if nobody waits: in a
  /// virtual machine that costs each short process some percent, and recording nothing measurable.
  void wake(bool on);

  struct Batch {
    std::vector<ProcessEvent> events;                    ///< of this pid namespace, in their order
    bool lost = false;                                   ///< a ring was full
    std::vector<std::pair<pid_t, std::string>> names{};  ///< that processes gave to their threads
  };
  /// What has happened since the last time. Makes no system call.
  Batch take();

  /// A CPU that was offline, as all but one are during a suspend, has lost its event and gets a new
  /// one. To be called now and then while it records.
  void follow_cpus();

 private:
  class Ring;

  explicit ProcessEvents(OwnedFd epoll);
  void add_missing_rings();
  Status add_ring(int cpu);

  OwnedFd epoll_;
  const bool may_switch_;  // else a ring records and wakes for as long as it exists
  std::map<int, std::unique_ptr<Ring>> rings_;  // by CPU
};

}  // namespace drover

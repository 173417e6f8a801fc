// What the threads of a process that is away have in common at home.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <string>

#include "common/net/secure_channel.h"
#include "common/process/threads/queued_signal.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/ahead/service.h"
#include "remote-syscall/home/files/file_holder.h"
#include "remote-syscall/home/files/files.h"
#include "remote-syscall/home/hollow/call_rooms.h"
#include "remote-syscall/home/hollow/effects.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/hollow/limits.h"
#include "remote-syscall/home/process/home_pages.h"
#include "remote-syscall/home/process/memory_view.h"
#include "remote-syscall/home/process/semaphores.h"
#include "remote-syscall/home/timers/cpu_timers.h"
#include "remote-syscall/home/writes/collected_writes.h"

namespace drover {

class VforkChildren;

/// What the calls cost the process: for mosps, and for tests that ask what was done away.
struct CallCounters {
  struct PerCall {
    std::uint64_t served = 0;  ///< executions at home: of one that was disturbed, several
    std::uint64_t forced_home = 0;
    std::uint64_t answered_away = 0;  ///< by the guest, without a round trip
  };
  std::map<int, PerCall> calls;
};

/// Why a process comes home whose signals starve it.
inline constexpr const char* kTooManySignals = "signals arriving faster than they can be forwarded";

/// Why a process comes home whose body has an outdated copy of a file.
inline constexpr const char* kMappedFileChanged = "a change to a file that it has mapped";

/// Something that the server cannot deal with by itself.
struct HomeEvent {
  enum class Kind {
    kNeedHome,  ///< the process must come home: `words` say why
    kEnded,     ///< P has ended: `wait_status`
  };
  Kind kind = Kind::kNeedHome;
  std::string words;
  int call = -1;
  int wait_status = 0;
  bool executed = false;  ///< kEnded: only the old program has; P runs another one, untraced
};

/// Is told beforehand of what the process does to its files.
class CallObserver {
 public:
  virtual ~CallObserver() = default;
  /// Whoever executes it.
  virtual void before_call(std::int32_t tid, const CallRequest& request) = 0;
  /// `is_sequential`: the collected write has no offset of its own.
  virtual void before_collected_write(int fd, bool is_sequential) = 0;
};

/// Owned by the HomeServer.
struct HomeProcess {
  std::list<HollowThread>* threads;  ///< the leading one first
  /// Whether any thread has signals that are given back and not pending yet (RequeuedSignals).
  std::function<bool()> gives_back_signals;
  const ForeignMemory* memory;
  SecureChannel* channel;
  HomeFiles files{memory->pid()};
  HomeLimits limits{memory->pid()};
  HomeCpuTimers timers{*threads, *memory};
  std::array<KernelSigaction, kSignalCount> actions;
  CallCounters* counters;
  bool recalling = false;
  bool ending = false;             ///< it is about to be waited for
  int last_job_signal = 0;         ///< a stop or SIGCONT, of those that were taken
  int changing_descriptors = 0;    ///< so many threads are in calls that do
  int holding_positions = 0;       ///< of files: the same
  HollowThread* made = nullptr;    ///< a new one, not yet taken up
  std::optional<HomeEvent> event;  ///< not yet taken
  Effects effects{};
  CollectedWrites writes{memory->pid()};
  HomeSemaphores semaphores{*this};
  HomePages home_pages{};
  CallRooms rooms{*threads};
  MemoryView* view = nullptr;     ///< none if its memory is not shown
  FileHolder* holder = nullptr;   ///< none if it maps no files while away
  bool allows_shortcuts = false;  ///< calls on files may be answered on the node (mosrun --sync)
  std::optional<AheadService> ahead{};                    ///< none if nothing is answered ahead
  std::function<void(const CallRequest&)> before_call{};  ///< in P; may be empty
  CallObserver* observer = nullptr;
  VforkChildren* children = nullptr;
  int exec_call = -1;  ///< the number of the last execve(2) or execveat(2) that P has begun

  /// A file that it has mapped has changed, and the body has been told to stop.
  bool is_halted = false;
  std::chrono::steady_clock::time_point news_at{};  ///< of the last `before_news`

  /// To be called before the body is sent anything by which it may learn what others have done
  /// (news.cpp). False: it is halted, and no thread may run on with that.
  Result<bool> before_news();
  /// The program's action for a signal, from 1 on.
  const KernelSigaction& action(int signal) const {
    return actions[static_cast<std::size_t>(signal - 1)];
  }
  bool has_handler(int signal) const {
    return action(signal).handler != kSigDfl && action(signal).handler != kSigIgn;
  }
  /// Whether nothing more is to be done for a thread: it has ended, or the process is ending.
  bool is_over(const HollowThread& thread) const {
    return ending || thread.state() == HollowThread::State::kGone;
  }
};

}  // namespace drover

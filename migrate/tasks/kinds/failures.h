// What becomes of a task that fails. The view or the node may be to blame, so the first of its kind
// in a job runs again in the ordinary way. If that ends alike, the status is ordinary for the kind.
// If not, the kind gets no more tasks: to run each failure again would hide those that are random.
//
// What has been seen of two commands of a program holds for the program, since a command's first
// words may be the names of its files.
#pragma once

#include <chrono>
#include <map>
#include <optional>

#include "common/placement/program_key.h"
#include "common/process/pidfd.h"
#include "migrate/tasks/control.pb.h"

namespace drover::tasks {

class Failures {
 public:
  using Clock = std::chrono::steady_clock;
  enum class Verdict : std::uint8_t { kCommit, kWait, kRunAgain };

  struct SecondRun {
    std::string job;
    ProgramKey kind;
    std::optional<int> wait_status;  ///< of the task; nothing if something in it has crashed
    std::string why;                 ///< it was discarded
    /// Until then, others that fail alike wait for it. Later the kind has no tasks while it lasts.
    Clock::time_point due;
    Pidfd process{};
  };

  bool allows(const std::string& job, const ProgramKey& kind, Clock::time_point now) const;
  Verdict judge(const std::string& job, const ProgramKey& kind, int wait_status,
                Clock::time_point now) const;
  void begin(pid_t pid, SecondRun run);
  /// A process is exiting. Nothing if it is no second run.
  std::optional<control::SecondRun> end(pid_t pid);

 private:
  static constexpr int kUnsteady = -1;
  static constexpr std::size_t kMostFindings = 50'000;

  bool is_known(const std::string& job, const ProgramKey& kind, int finding) const;
  void learn(const SecondRun& run, int finding);

  std::map<pid_t, SecondRun> running_;
  /// By job, command or program, and wait status or kUnsteady: of how many commands it was seen.
  std::map<std::tuple<std::string, std::uint64_t, int>, int> findings_;
};

}  // namespace drover::tasks

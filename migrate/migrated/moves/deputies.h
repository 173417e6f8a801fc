// The deputies of this node's jobs: started or found again, given orders, listened to, and missed.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "migrate/memory_claim.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/moves/family_files.h"
#include "migrate/migrated/moves/move_messages.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/programs/children.h"
#include "migrate/migrated/programs/programs.h"
#include "migrate/migrated/programs/spawn.h"
#include "migrate/migrated/programs/watchdog.h"
#include "migrate/order.pb.h"

namespace drover {

class Deputies {
 public:
  struct Handlers {
    std::function<void(const std::string& job, const order::DeputyEvent&)> says;
    /// It has ended; `job_stderr` is its job's, as it was when the deputy was started or found.
    /// Of one that was found it is not known how.
    std::function<void(const std::string& job, std::optional<int> wait_status,
                       JobStderr job_stderr)>
        gone;
    /// Every second while it does not respond.
    std::function<void(const std::string& job, std::chrono::seconds silence)> overdue;
  };

  Deputies(NodeContext& context, Children& children);
  ~Deputies() { favor(false); }
  Deputies(const Deputies&) = delete;
  Deputies& operator=(const Deputies&) = delete;
  /// To be called before the loop runs.
  void report_to(Handlers handlers) { handlers_ = std::move(handlers); }

  /// Starts the deputy of a job that has none. The value is what it is known by, to be written
  /// down before it gets an order.
  Result<ProgramIdentity> start(const Job& job);
  /// Starts the one that `start` will take for this process, and with `stops` has it stop the
  /// process meanwhile. It is dismissed after `life`, or by `let_go_on`.
  void start_ahead(pid_t pid, bool stops, std::chrono::milliseconds life);
  /// Its deputy is not killed: a call that the stop has interrupted must not show that.
  void let_go_on(pid_t pid) { ahead_.erase(pid); }
  /// Finds the job's deputy of the life before, and has it say how things stand. ESRCH if it has
  /// ended.
  Status find_again(const Job& job);
  /// Of MemoryClaim.
  std::string claims_file() const { return context_.settings.run_dir + MemoryClaim::kFile; }
  /// Tells it how large its body is, if that has changed by much.
  void tell_size(const std::string& job, std::uint64_t bytes);
  bool present(const std::string& job) const { return deputies_.count(job) > 0; }
  /// Gives an order and, with it, a copy of `fd` and of the socket to a seccomp-reader; with an
  /// Outbound also the file of its process's family. Never waits.
  Status give_order(const std::string& job, order::DeputyOrder order, const OwnedFd* fd = nullptr,
                    const OwnedFd& seccomp_reader = {});
  /// Whether they get the CPU before other work, as they should while one of them makes a move.
  void favor(bool is_favored);
  /// It has nothing to do any more and should exit by itself, soon.
  void expect_exit(const std::string& job);

  /// Kills the job's deputy, if there is one.
  void dismiss(const std::string& job);
  /// The same, but first this line goes to the job's stderr: a pipe may have no reader once the job
  /// has died with its deputy. Nothing is said there after it.
  void dismiss_saying(const std::string& job, const std::string& line);

  /// A deputy that was to exit and has not by then is ended.
  static constexpr std::chrono::seconds kExitPatience{10};
  /// One that was found is asked for our socket so long: it may not have read its first order.
  static constexpr std::chrono::seconds kReclaimPatience{10};
  /// What they have learned of programs' lookups, for the next migrated.
  void save_orders() const;

 private:
  struct Deputy {
    explicit Deputy(Program p) : program(std::move(p)) {}
    Program program;
    JobStderr job_stderr;
    EventLoop::Hold watch;  // before the program, with its socket and pidfd, goes
    EventLoop::Hold end_watch;
    EventLoop::Hold timer;
    std::optional<Watchdog> watchdog;
    std::optional<std::uint64_t> told_size;  // not known of one that was found
  };

  struct Ahead {
    Program program;
    EventLoop::Hold expiry;
  };

  std::string orders_file() const { return context_.settings.state_dir + "/lookups"; }
  Result<Program> spawn(pid_t pid);
  Status listen(const std::string& job, Deputy& deputy);
  void reclaim(const std::string& job, EventLoop::Clock::time_point deadline);
  void read(const std::string& job);
  bool take_packet(const std::string& job, Deputy& deputy);
  void exited(const std::string& job, std::optional<int> wait_status);

  NodeContext& context_;
  Children& children_;
  Handlers handlers_;
  FamilyFiles families_{context_.loop};
  OwnedFd digests_;  ///< the table of KnownDigests, made for the first deputy
  OwnedFd orders_;   ///< that of OrderTable, likewise
  std::map<std::string, std::unique_ptr<Deputy>> deputies_;
  /// Only a start that is waited for tells why it has failed, and all others wait meanwhile.
  bool can_execute_ = false;
  bool is_favored_ = false;
  std::map<pid_t, Ahead> ahead_;  // by their processes; each exits at the end of its socket
};

}  // namespace drover

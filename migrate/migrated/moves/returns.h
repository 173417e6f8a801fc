// Jobs that were forced home: where they are not to go again, and the return of those of
// mosrun -l -r to their node.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "migrate/migrated/moves/moves.h"

namespace drover {

class Returns {
 public:
  Returns(NodeContext& context, JobRegistry& jobs, Moves& moves)
      : context_(context), jobs_(jobs), moves_(moves) {}

  /// It has come home from `from` for something that it did.
  void forced_home(const JobPtr& job, const std::string& from, const std::string& reason,
                   EventLoop::Clock::duration away_for);
  /// After these two it does not go back.
  void lacked_instruction(const Job& job, const std::string& node);
  void sent_home(const Job& job, const std::string& from, const std::string& why);
  /// For a job that has Job::goes_back.
  void go_back_later(const JobPtr& job, const std::string& why_home);
  void forget(const Job& job) { returns_.erase(job.id); }

  /// The nodes that a job's program is kept from, for it would come home for an instruction.
  std::vector<std::string> unfit_nodes(const Job& job, const std::string& command) const;

  /// Of a process of `mosrun -l -r NODE` that was forced home: why it is here, and when it goes
  /// back. Empty of all others.
  std::string going_back(const Job& job) const;

  /// Such a process goes back after a pause, in which it makes the call that it came for. The pause
  /// doubles whenever it was away for less than kSettled or cannot go, so that it does not shuttle.
  /// Any order to move it elsewhere, home too, ends that, and so does the node's policy to stay.
  static constexpr std::chrono::milliseconds kFirstPause{100};
  static constexpr std::chrono::milliseconds kLongestPause{60'000};
  static constexpr std::chrono::seconds kSettled{5};

 private:
  /// How a process of `mosrun -l -r` has fared with going back.
  struct Return {
    std::chrono::milliseconds pause{0};
    std::string why_home;
    bool said = false;  // on its stderr, which is done once
    EventLoop::Clock::time_point due{};
    EventLoop::Hold timer;
  };

  void go_back(const JobPtr& job);
  void say_why_home(const Job& job, const std::string& words);

  NodeContext& context_;
  JobRegistry& jobs_;
  Moves& moves_;
  std::map<std::string, Return> returns_;  // by job
};

}  // namespace drover

// Jobs that are not to be where they are, until they have left.
#pragma once

#include <map>
#include <string>

#include "migrate/migrated/moves/eviction.h"
#include "migrate/migrated/moves/moves.h"
#include "migrate/migrated/moves/returns.h"
#include "migrate/migrated/node/drain_waiters.h"

namespace drover {

class Recalls {
 public:
  Recalls(NodeContext& context, JobRegistry& jobs, Questions& questions, Deputies& deputies,
          Moves& moves, Returns& returns)
      : context_(context),
        jobs_(jobs),
        questions_(questions),
        deputies_(deputies),
        moves_(moves),
        returns_(returns) {}

  /// The node is not to have any job of ours: moves to it that have not begun fail, what is there
  /// or on its way comes home.
  void distrust(const std::string& node);
  /// The job has turned out to be on such a node.
  void distrust_place_of(const JobPtr& job);

  /// `node`, which has a body of the job, sends its guests away: the job comes home, or goes to
  /// another node if it does not fit here. The node is told so, or why not. `pause`: as in
  /// TakeBack.
  void take_back(const JobPtr& job, const std::string& node, bool pause);
  /// The same for the place in which it is being replayed: that begins again elsewhere.
  void take_back_replay(const Job& job, const std::string& node);
  /// All jobs that are away, or on their way, come home.
  void call_home();
  /// Those that have not come need not any more.
  void end_call_home();
  /// The jobs that are not at home.
  Remaining away() const;

  /// Orders the homecomings that are due. To be called when one may have become possible.
  void bring_home();
  void forget(const Job& job) { unwanted_places_.erase(job.id); }

  bool is_called_home(const Job& job) const;
  bool is_recalled(const Job& job) const { return unwanted_places_.contains(job.id); }
  /// It is recalled from a node that is no longer trusted.
  bool is_distrusted(const Job& job) const;
  /// It is not to run any more where it is, as with MoveTiming::at_once.
  bool must_leave(const Job& job) const;
  /// The nodes, other than home, for a job that cannot remain where it is.
  Eviction::Candidates eviction_candidates(const Job& job) const;

 private:
  /// A homecoming of these kinds that failed is tried again after this.
  static constexpr std::chrono::seconds kNextTry{5};
  /// A node that has not asked for so long does not want its guest gone any more.
  static constexpr std::chrono::seconds kTakeBackLife{4};

  /// A node that a job is not to be on.
  struct UnwantedPlace {
    enum class Why { kDistrusted, kSentBack, kCalledHome };
    std::string node;
    Why why;
    bool is_called_home = false;              // also from the node that it is evicted to
    EventLoop::Clock::time_point asked_at{};  // by the node, last
    // Once there has been no room for it.
    Eviction eviction{};
    std::string why_it_stays{};
    EventLoop::Clock::time_point next_try{};

    std::string reason() const;
  };

  void unwanted(const JobPtr& job, const std::string& node, UnwantedPlace::Why why);
  void not_brought_home(const JobPtr& job, const Error& why);
  void evict(const JobPtr& job);
  void tell_recalled(const Job& job, const std::string& node, const std::string& why_not);

  NodeContext& context_;
  JobRegistry& jobs_;
  Questions& questions_;
  Deputies& deputies_;
  Moves& moves_;
  Returns& returns_;
  std::map<std::string, UnwantedPlace> unwanted_places_;  // by job
  EventLoop::Hold next_try_;
};

}  // namespace drover

// Places in which deputies replay the processes of nodes that are silent or lost.
//
// A replay has no effects and may be given up, so the job stays away, where it was, until its
// deputy says Recovered. Nothing here is stored: a deputy repeats its request until it has an
// answer.
#pragma once

#include <chrono>
#include <deque>
#include <map>
#include <string>

#include "migrate/migrated/moves/recalls.h"

namespace drover {

/// How often each node has been asked in one recovery: it has refused, or its replay has failed.
using RecoveryAttempts = std::map<std::string, unsigned>;

/// The nodes to ask for one replay, in order: those with the fewest attempts, then with the fewest
/// jobs. Among equals `home` is first if `work`, the CPU time to be used again, is short, else
/// last.
std::deque<std::string> nodes_for_recovery(const Eviction::Candidates& others,
                                           const std::string& home, std::chrono::milliseconds work,
                                           const RecoveryAttempts& attempts);

class Recoveries {
 public:
  Recoveries(NodeContext& context, JobRegistry& jobs, RemotePlaces& places, Deputies& deputies,
             Moves& moves, const Recalls& recalls)
      : context_(context),
        jobs_(jobs),
        places_(places),
        deputies_(deputies),
        moves_(moves),
        recalls_(recalls) {}

  /// Answers each request once, with Recover; none while the deputy has an order to move.
  void find_place(const JobPtr& job, const order::WantsPlace& wanted);
  /// The job needs no place any more, if it ever did.
  void forget(Job& job);

 private:
  struct Search {
    order::WantsPlace wanted;
    std::deque<std::string> nodes;  // yet to be asked for this request
    std::string first_refusal;
    RecoveryAttempts attempts;
  };

  Eviction::Candidates reachable_nodes(const Job& job) const;
  std::optional<std::string> lost_node_to_ask(const Job& job, RecoveryAttempts attempts) const;
  void ask_next_node(const JobPtr& job);
  void node_answered(const JobPtr& job, const std::string& node, const Result<RemotePlace>& place);
  void answer(Job& job, order::Recover recover, const OwnedFd* socket);
  void give_up_place(Job& job);

  NodeContext& context_;
  JobRegistry& jobs_;
  RemotePlaces& places_;
  Deputies& deputies_;
  Moves& moves_;
  const Recalls& recalls_;
  std::map<std::string, Search> searches_;  // by job
};

}  // namespace drover

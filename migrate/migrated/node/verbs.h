// Who may do what: the one table that says which caller may use which verb of migrated.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <span>
#include <string_view>

#include "common/result.h"

namespace drover {

/// What migrated can be asked to do, by a tool (local socket) or a node (control bus, data port).
enum class Verb {
  kRegisterJob,        ///< make the calling process itself a job
  kMigrateJob,         ///< move a job's process
  kSeeJob,             ///< list a job, its counters, and why it cannot move
  kListGuests,         ///< list the bodies that run here, as ps would show their processes anyway
  kStatus,             ///< this node's name, zone and numbers
  kMoveAutomatically,  ///< move a job of somebody else's, where its owner and the policy allow it
  kLockJob,            ///< say whether a job may be moved automatically
  kCheckpointJob,      ///< take a checkpoint of a job
  kSetPolicy,          ///< stay, block, expel, bring
  kRelayOrder,         ///< pass the administrator's order on to another node
  kCertifyLoadd,       ///< be this node's voice in the gossip
  kOfferMembership,    ///< hand in a newer membership list
  kTellCpus,           ///< say what CPUs the other nodes have
  kRelieveNode,        ///< have homes take back guests that this node is too busy for
  kAwaitStart,         ///< be told when any job has started a process
  kSeeMoves,           ///< the history of moves: of one's own jobs, or all
  kPrepareBody,        ///< make a place for a body of the calling node's own job
  kReleaseBody,        ///< give such a place up
  kBodyState,          ///< say how a body fares: its home listens only to the node it was sent to
  kSendBack,           ///< have a home take its body back, or say why it stays
  kLend,               ///< let another node read the contents of the calling node's jobs
  kBringOrder,         ///< bring an order, which counts only with the administrator's signature
  kOpenChannel,        ///< present a ticket on the data port
};
inline constexpr Verb kAllVerbs[] = {
    Verb::kRegisterJob,  Verb::kMigrateJob,        Verb::kSeeJob,      Verb::kListGuests,
    Verb::kStatus,       Verb::kMoveAutomatically, Verb::kLockJob,     Verb::kSetPolicy,
    Verb::kCertifyLoadd, Verb::kOfferMembership,   Verb::kRelieveNode, Verb::kSeeMoves,
    Verb::kPrepareBody,  Verb::kReleaseBody,       Verb::kBodyState,   Verb::kSendBack,
    Verb::kOpenChannel,  Verb::kAwaitStart,        Verb::kTellCpus,    Verb::kCheckpointJob,
    Verb::kLend,         Verb::kRelayOrder,        Verb::kBringOrder,
};

enum class Caller {
  kOwner,       ///< a local process with the uid of the job that the verb is about
  kLocalRoot,   ///< uid 0 of this node
  kLoadd,       ///< the system user of this node's loadd (loadd-user)
  kRemoteNode,  ///< a member of the cluster, authenticated by its key
  kOther,       ///< any other local user
};
inline constexpr Caller kAllCallers[] = {Caller::kOwner, Caller::kLocalRoot, Caller::kLoadd,
                                         Caller::kRemoteNode, Caller::kOther};

/// True if the table allows it.
bool may_use(Caller caller, Verb verb);

/// As what a local process of `uid` asks about a job of `job_owner` (none: the verb is about
/// no job of somebody's). `loadd`: the user of this node's loadd, if there is one.
Caller local_caller(uid_t uid, std::optional<uid_t> job_owner,
                    std::optional<uid_t> loadd = std::nullopt);

/// A refusal in words if `caller` may not use `verb`.
Status check_verb(Caller caller, Verb verb);

std::string_view verb_name(Verb verb);
std::string_view caller_name(Caller caller);

}  // namespace drover

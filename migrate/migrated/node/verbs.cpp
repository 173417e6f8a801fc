#include "migrate/migrated/node/verbs.h"

#include <string>

namespace drover {
namespace {

struct Rule {
  Verb verb;
  bool owner;
  bool local_root;
  bool loadd;
  bool remote_node;
  bool other;
  std::string_view words;
};

// clang-format off
constexpr Rule kRules[] = {
  //                         owner  root   loadd  node   other
  {Verb::kRegisterJob,       true,  true,  false, false, false, "register a job"},
  {Verb::kMigrateJob,        true,  true,  false, false, false, "move this job"},
  {Verb::kSeeJob,            true,  true,  true,  false, false, "see this job"},
  {Verb::kListGuests,        true,  true,  true,  false, true,  "list guests"},
  {Verb::kStatus,            true,  true,  true,  false, true,  "query this node's status"},
  {Verb::kMoveAutomatically, false, false, true,  false, false, "move jobs automatically"},
  {Verb::kLockJob,           true,  true,  false, false, false, "lock this job"},
  {Verb::kCheckpointJob,     true,  true,  false, false, false, "checkpoint this job"},
  {Verb::kSetPolicy,         false, true,  false, false, false, "change this node's policy"},
  {Verb::kRelayOrder,        false, true,  false, false, false, "give orders to other nodes"},
  {Verb::kCertifyLoadd,      false, false, true,  false, false, "act for this node"},
  {Verb::kOfferMembership,   false, false, true,  false, false, "offer a membership list"},
  {Verb::kTellCpus,          false, false, true,  false, false, "report the CPUs of other nodes"},
  {Verb::kRelieveNode,       false, false, true,  false, false, "send this node's guests away"},
  {Verb::kAwaitStart,        false, false, true,  false, false, "wait for the descendants of jobs"},
  {Verb::kSeeMoves,          true,  true,  true,  false, false, "see moves"},
  {Verb::kPrepareBody,       false, false, false, true,  false, "prepare a remote process"},
  {Verb::kReleaseBody,       false, false, false, true,  false, "release a remote process"},
  {Verb::kBodyState,         false, false, false, true,  false, "report on a remote process"},
  {Verb::kSendBack,          false, false, false, true,  false, "send a remote process back"},
  {Verb::kLend,              false, false, false, true,  false, "have file contents lent"},
  {Verb::kBringOrder,        false, false, false, true,  false, "bring an order"},
  {Verb::kOpenChannel,       false, false, false, true,  false, "open a data channel"},
};
// clang-format on
static_assert(std::size(kRules) == std::size(kAllVerbs));

}  // namespace

bool may_use(Caller caller, Verb verb) {
  for (const Rule& rule : kRules) {
    if (rule.verb != verb) continue;
    switch (caller) {
      case Caller::kOwner:
        return rule.owner;
      case Caller::kLocalRoot:
        return rule.local_root;
      case Caller::kLoadd:
        return rule.loadd;
      case Caller::kRemoteNode:
        return rule.remote_node;
      case Caller::kOther:
        return rule.other;
    }
  }
  return false;
}

Caller local_caller(uid_t uid, std::optional<uid_t> job_owner, std::optional<uid_t> loadd) {
  if (uid == 0) return Caller::kLocalRoot;
  if (uid == loadd) return Caller::kLoadd;
  return job_owner == uid ? Caller::kOwner : Caller::kOther;
}

Status check_verb(Caller caller, Verb verb) {
  if (may_use(caller, verb)) return {};
  if (caller != Caller::kRemoteNode && may_use(Caller::kLocalRoot, verb) &&
      !may_use(Caller::kOwner, verb))
    return Error{EPERM, "only root can " + std::string(verb_name(verb))};
  return Error{EPERM, std::string(caller_name(caller)) + " is not allowed to " +
                          std::string(verb_name(verb))};
}

std::string_view verb_name(Verb verb) {
  for (const Rule& rule : kRules)
    if (rule.verb == verb) return rule.words;
  return "do this";
}

std::string_view caller_name(Caller caller) {
  switch (caller) {
    case Caller::kOwner:
      return "the owner";
    case Caller::kLocalRoot:
      return "root";
    case Caller::kLoadd:
      return "loadd";
    case Caller::kRemoteNode:
      return "a node";
    case Caller::kOther:
      return "another user";
  }
  return "somebody";
}

}  // namespace drover

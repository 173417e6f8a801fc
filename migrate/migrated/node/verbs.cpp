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
};

// clang-format off
constexpr Rule kRules[] = {
    //                          owner  root   loadd  node   other
    {Verb::kRegisterJob,       true,  true,  false, false, false},
    {Verb::kMigrateJob,        true,  true,  false, false, false},
    {Verb::kSeeJob,            true,  true,  true,  false, false},
    {Verb::kListGuests,        true,  true,  true,  false, true},
    {Verb::kStatus,            true,  true,  true,  false, true},
    {Verb::kMoveAutomatically, false, false, true,  false, false},
    {Verb::kLockJob,           true,  true,  false, false, false},
    {Verb::kCheckpointJob,     true,  true,  false, false, false},
    {Verb::kSetPolicy,         false, true,  false, false, false},
    {Verb::kCertifyLoadd,      false, false, true,  false, false},
    {Verb::kOfferMembership,   false, false, true,  false, false},
    {Verb::kTellCpus,          false, false, true,  false, false},
    {Verb::kRelieveNode,       false, false, true,  false, false},
    {Verb::kAwaitStart,        false, false, true,  false, false},
    {Verb::kSeeMoves,          true,  true,  true,  false, false},
    {Verb::kPrepareBody,       false, false, false, true,  false},
    {Verb::kReleaseBody,       false, false, false, true,  false},
    {Verb::kBodyState,         false, false, false, true,  false},
    {Verb::kSendBack,          false, false, false, true,  false},
    {Verb::kOpenChannel,       false, false, false, true,  false},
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
  return Error{EPERM, std::string(caller_name(caller)) + " is not allowed to " +
                          std::string(verb_name(verb))};
}

std::string_view verb_name(Verb verb) {
  switch (verb) {
    case Verb::kRegisterJob:
      return "register a job";
    case Verb::kMigrateJob:
      return "move this job";
    case Verb::kSeeJob:
      return "see this job";
    case Verb::kListGuests:
      return "list guests";
    case Verb::kStatus:
      return "query this node's status";
    case Verb::kMoveAutomatically:
      return "move jobs automatically";
    case Verb::kLockJob:
      return "lock this job";
    case Verb::kCheckpointJob:
      return "checkpoint this job";
    case Verb::kSetPolicy:
      return "change this node's policy";
    case Verb::kCertifyLoadd:
      return "act for this node";
    case Verb::kOfferMembership:
      return "offer a membership list";
    case Verb::kTellCpus:
      return "report the CPUs of other nodes";
    case Verb::kRelieveNode:
      return "send this node's guests away";
    case Verb::kAwaitStart:
      return "wait for the descendants of jobs";
    case Verb::kSeeMoves:
      return "see moves";
    case Verb::kPrepareBody:
      return "prepare a remote process";
    case Verb::kReleaseBody:
      return "release a remote process";
    case Verb::kBodyState:
      return "report on a remote process";
    case Verb::kSendBack:
      return "send a remote process back";
    case Verb::kOpenChannel:
      return "open a data channel";
  }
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

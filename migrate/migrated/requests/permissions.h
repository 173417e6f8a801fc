// The table of verbs (node/verbs.h), applied to who is at the local socket.
#pragma once

#include <sys/types.h>

#include <optional>

#include "common/local/socket.h"
#include "common/result.h"
#include "migrate/migrated/node/verbs.h"

namespace drover {

class Permissions {
 public:
  /// `loadd_uid`: the user of this node's loadd, if there is one.
  explicit Permissions(std::optional<uid_t> loadd_uid) : loadd_uid_(loadd_uid) {}

  /// As what they ask about a job of `job_owner`, or about none.
  Caller caller(const PeerCredentials& who, std::optional<uid_t> job_owner = std::nullopt) const;
  /// Whether they may use a verb that is about no job.
  Status check(const PeerCredentials& who, Verb verb) const;
  /// Whether they may use the verb on a process, which is of a job of `job_owner` or of none. Of no
  /// job, it is up to whoever the process belongs to: to all others, jobs and other processes of
  /// somebody else look the same.
  Status check_process(const PeerCredentials& who, Verb verb, pid_t pid,
                       std::optional<uid_t> job_owner) const;
  /// Whether jobs of `job_owner` are shown to them.
  bool may_see_job(const PeerCredentials& who, uid_t job_owner) const;
  /// Whose jobs' moves they may see; nothing: everybody's.
  std::optional<uid_t> whose_moves(const PeerCredentials& who) const;

 private:
  std::optional<uid_t> loadd_uid_;
  mutable pid_t loadd_pid_ = -1;  // in a personal cluster, once it has asked
};

}  // namespace drover

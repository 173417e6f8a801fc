#include "migrate/migrated/requests/permissions.h"

#include "common/local/client.h"
#include "migrate/process_status.h"

namespace drover {

Caller Permissions::caller(const PeerCredentials& who, std::optional<uid_t> job_owner) const {
  if (loadd_uid_ != who.uid || who.uid != ::geteuid())
    return local_caller(who.uid, job_owner, loadd_uid_);
  // A personal cluster's user is its administrator, and starts loadd beside migrated.
  if (who.pid == loadd_pid_) return Caller::kLoadd;
  const auto process = glance_at_process(who.pid);
  if (!process || process->command != kLoadd || process->parent != ::getppid())
    return Caller::kLocalRoot;
  loadd_pid_ = who.pid;
  return Caller::kLoadd;
}

Status Permissions::check(const PeerCredentials& who, Verb verb) const {
  return check_verb(caller(who), verb);
}

Status Permissions::check_process(const PeerCredentials& who, Verb verb, pid_t pid,
                                  std::optional<uid_t> job_owner) const {
  if (!job_owner) {
    const auto process = read_process(pid);
    if (!process) return process_gone("no such process");
    job_owner = process->owner();
  }
  return check_verb(caller(who, job_owner), verb);
}

bool Permissions::may_see_job(const PeerCredentials& who, uid_t job_owner) const {
  return may_use(caller(who, job_owner), Verb::kSeeJob);
}

std::optional<uid_t> Permissions::whose_moves(const PeerCredentials& who) const {
  if (may_use(caller(who), Verb::kSeeMoves)) return std::nullopt;
  return who.uid;
}

}  // namespace drover

#include "migrate/migrated/lifecycle/job_resolver.h"

#include <fmt/format.h>

#include <cstddef>
#include <utility>

#include "common/durable_file.h"
#include "common/privileges.h"
#include "migrate/migrated/node/adopt_rule.h"
#include "migrate/tracing_rights.h"

namespace drover {
namespace {

constexpr std::size_t kLongestCgroups = 64 * 1024;

/// Whether the process is in no sandbox that /proc shows. That does not show Landlock.
bool is_unconfined(pid_t pid) {
  constexpr std::size_t kLongestMap = 16384;
  const auto process = read_process(pid);
  const auto its_users = read_small_file(fmt::format("/proc/{}/uid_map", pid), kLongestMap);
  const auto own_users = read_small_file("/proc/self/uid_map", kLongestMap);
  const bool same_users = its_users && own_users ? *its_users == *own_users : !own_users;
  return process && !process->nested && process->confinement.empty() && process->seccomp == 0 &&
         same_users;
}

}  // namespace

Result<JobAttributes> JobResolver::attributes_of(pid_t pid) const {
  const auto known = jobs_.discipline_of(pid);
  if (known) return JobAttributes{(*known)->uid, (*known)->options, (*known)->root};
  if (const auto process = adoptable(pid))
    return JobAttributes{process->owner(), {.adopted = true}};
  return known.error();
}

std::optional<ProcessStatus> JobResolver::adoptable(pid_t pid) const {
  if (settings_.adopt.empty() || !tracing_is_free()) return std::nullopt;
  const auto process = read_process(pid);
  const auto cgroups = read_small_file(fmt::format("/proc/{}/cgroup", pid), kLongestCgroups);
  if (!process || !cgroups || !adopts(settings_.adopt, *process, *cgroups)) return std::nullopt;
  if (is_guest_user(process->uids[0])) return std::nullopt;
  if (!objections_to_moving(*process, {.profiles = settings_.allow_profiles}, false).empty())
    return std::nullopt;
  return *process;
}

Result<JobPtr> JobResolver::job_of(pid_t pid) {
  auto job = jobs_.member(pid);
  if (!job && adoptable(pid)) job = jobs_.add(pid, {.adopted = true});
  return ends_.watched(std::move(job));
}

Result<JobPtr> JobResolver::adopt_by_hand(const PeerCredentials& who, pid_t pid) {
  DROVER_TRY(const ProcessStatus process, read_process(pid));
  if (is_guest_user(process.uids[0]))
    return refusal("is a job of another node; move it from its home node");
  if (jobs_.find_process(process)) return attributes_of(pid).error();  // it has changed its user
  const auto against = objections_to_moving(process, settings_.may_leave(), false);
  if (!against.empty()) return declined(against.front());
  if (who.uid != 0) {
    const bool same_rights =
        is_unconfined(who.pid) && who.uid == process.uids[0] && who.gid == process.gids[0];
    if (!same_rights || (!tracing_is_free() && !(is_personal_daemon() && has_job_parent(pid))))
      return denied(fmt::format(
          "was not started by mosrun, and {}; root can move it, or see adopt in drover.conf(5)",
          same_rights ? "kernel.yama.ptrace_scope forbids tracing it"
                      : "you are not allowed to trace it"));
  }
  return ends_.watched(jobs_.add(pid, {.never_automatic = true, .adopted = true}));
}

/// The bodies of other nodes' jobs are not ours to send on.
bool JobResolver::is_guest_user(uid_t uid) const {
  const uid_t first = settings_.guest_uid_base;
  return uid >= first && uid - first < settings_.guest_uid_count;
}

}  // namespace drover

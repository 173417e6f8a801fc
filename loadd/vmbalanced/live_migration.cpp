#include "loadd/vmbalanced/live_migration.h"

#include <fmt/format.h>
#include <libvirt/virterror.h>

#include <future>
#include <thread>

#include "common/log.h"
#include "loadd/vmbalanced/libvirt.h"

namespace drover {
namespace {

constexpr char kInterrupted[] = "vmbalanced was stopped";

class MigrationProgress {
 public:
  /// An error if the migration is to be cancelled.
  Status check(virDomain* domain) {
    const auto now = std::chrono::steady_clock::now();
    virDomainJobInfo job{};
    if (virDomainGetJobInfo(domain, &job) < 0 || job.memTotal == 0) return {};
    if (job.memProcessed > LiveMigration::kMostCopies * job.memTotal)
      return refusal("it changes its memory faster than the link carries it");
    if (std::exchange(sent_, job.memProcessed) != job.memProcessed) advanced_at_ = now;
    if (now - advanced_at_ < LiveMigration::kLongestStall) return {};
    return unreachable(fmt::format("no progress for {} s", LiveMigration::kLongestStall.count()));
  }

 private:
  std::uint64_t sent_ = 0;
  std::chrono::steady_clock::time_point advanced_at_ = std::chrono::steady_clock::now();
};

Status set_autostart(const std::string& uri, const std::string& uuid) {
  DROVER_TRY(const libvirt::Domain domain, libvirt::find_domain(uri, uuid));
  if (virDomainSetAutostart(domain.get(), 1) < 0) return libvirt::last_error();
  return {};
}

/// A cancellation would hit another job, a backup for example. libvirt refuses a VM with snapshots,
/// but would discard its checkpoints.
Status check_migratable(virDomain* domain) {
  if (libvirt::has_job(domain)) return try_again("libvirt is running another job on it");
  if (virDomainListAllCheckpoints(domain, nullptr, 0) > 0)
    return refusal("it has checkpoints for incremental backups, which would be lost");
  return {};
}

/// VIR_DOMAIN_NOSTATE if its host does not answer.
int state_of(const Result<libvirt::Domain>& domain) {
  if (!domain)
    return domain.error().kind == ErrorKind::kProcessGone ? VIR_DOMAIN_SHUTOFF : VIR_DOMAIN_NOSTATE;
  int state = VIR_DOMAIN_NOSTATE;
  virDomainGetState(domain->get(), &state, nullptr, 0);
  return state;
}

}  // namespace

Status LiveMigration::run(const std::stop_token& stop) const {
  const Result<libvirt::Domain> found = libvirt::find_domain(source_uri, uuid);
  if (!found) return found.error();
  const libvirt::Domain& domain = *found;
  DROVER_CHECK(check_migratable(domain.get()));
  const int persistent = virDomainIsPersistent(domain.get());
  if (persistent < 0) return libvirt::last_error();
  unsigned flags = VIR_MIGRATE_LIVE | VIR_MIGRATE_PEER2PEER;
  if (tunnel) flags |= VIR_MIGRATE_TUNNELLED;
  if (persistent != 0) flags |= VIR_MIGRATE_PERSIST_DEST | VIR_MIGRATE_UNDEFINE_SOURCE;
  if (state_of(found) == VIR_DOMAIN_PAUSED) flags |= VIR_MIGRATE_PAUSED;  // or Xen resumes it

  std::future<Status> call = std::async(std::launch::async, [&]() -> Status {
    if (virDomainMigrateToURI3(domain.get(), target_uri.c_str(), nullptr, 0, flags) == 0) return {};
    return libvirt::last_error();
  });
  MigrationProgress progress;
  Status going;
  while (call.wait_for(std::chrono::seconds(1)) != std::future_status::ready) {
    if (going) going = stop.stop_requested() ? refusal(kInterrupted) : progress.check(domain.get());
    // It also fails while the job has not begun, and is then repeated.
    if (!going && virDomainAbortJob(domain.get()) < 0 &&
        virGetLastErrorCode() == VIR_ERR_NO_SUPPORT)
      call.wait();
  }
  const Status migrated = call.get();
  return migrated ? finish() : find_outcome((going ? migrated : going).error());
}

Status LiveMigration::cancel() const { return find_outcome(refusal(kInterrupted)); }

// The error may be only that of our own connection, while the two hosts go on.
Status LiveMigration::find_outcome(const Error& error) const {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(10);
  for (; std::chrono::steady_clock::now() < deadline;
       std::this_thread::sleep_for(std::chrono::seconds(2))) {
    const auto source = libvirt::find_domain(source_uri, uuid);
    const int here = state_of(source);
    const bool is_on_source = here != VIR_DOMAIN_NOSTATE && here != VIR_DOMAIN_SHUTOFF;
    if (is_on_source && !libvirt::has_job(source->get())) return error;
    const auto target = libvirt::find_domain(target_uri, uuid);
    const int there = state_of(target);
    if (there == VIR_DOMAIN_RUNNING || (there == VIR_DOMAIN_PAUSED && here == VIR_DOMAIN_SHUTOFF))
      return finish();
    // Under Xen a domain is defined, but not active, while it arrives.
    if (there == VIR_DOMAIN_SHUTOFF && !(target && is_on_source)) return error;
    if (is_on_source && there != VIR_DOMAIN_SHUTOFF) virDomainAbortJob(source->get());
  }
  return error.within("outcome unknown");
}

Status LiveMigration::finish() const {
  if (const Status set = autostart ? set_autostart(target_uri, uuid) : Status(); !set)
    log_warn("VM {}: autostart not set: {}", uuid, set.error().message());
  return {};
}

}  // namespace drover

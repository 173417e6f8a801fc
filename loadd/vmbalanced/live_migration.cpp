#include "loadd/vmbalanced/live_migration.h"

#include <fmt/format.h>

#include <future>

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

/// A cancellation would otherwise hit that job, a backup for example.
Status check_no_job(virDomain* domain) {
  virDomainJobInfo job{};
  if (virDomainGetJobInfo(domain, &job) < 0) return libvirt::last_error();
  if (job.type != VIR_DOMAIN_JOB_NONE) return try_again("libvirt is running another job on it");
  return {};
}

}  // namespace

Status LiveMigration::run(const std::stop_token& stop) const {
  DROVER_TRY(const libvirt::Domain domain, libvirt::find_domain(source_uri, uuid));
  DROVER_CHECK(check_no_job(domain.get()));
  int autostart = 0;
  const int persistent = virDomainIsPersistent(domain.get());
  if (persistent < 0 || virDomainGetAutostart(domain.get(), &autostart) < 0)
    return libvirt::last_error();
  unsigned flags = VIR_MIGRATE_LIVE | VIR_MIGRATE_PEER2PEER;
  if (tunnel) flags |= VIR_MIGRATE_TUNNELLED;
  if (persistent != 0) flags |= VIR_MIGRATE_PERSIST_DEST | VIR_MIGRATE_UNDEFINE_SOURCE;

  std::future<Status> call = std::async(std::launch::async, [&]() -> Status {
    if (virDomainMigrateToURI3(domain.get(), target_uri.c_str(), nullptr, 0, flags) == 0) return {};
    return libvirt::last_error();
  });
  MigrationProgress progress;
  Status going;
  while (call.wait_for(std::chrono::seconds(1)) != std::future_status::ready) {
    if (going) going = stop.stop_requested() ? refusal(kInterrupted) : progress.check(domain.get());
    if (!going) virDomainAbortJob(domain.get());  // it fails while the job has not begun
  }
  if (const Status migrated = call.get(); !migrated) return going ? migrated : going;

  if (const Status set = autostart != 0 ? set_autostart(target_uri, uuid) : Status(); !set)
    log_warn("{}: autostart not set: {}", virDomainGetName(domain.get()), set.error().message());
  return {};
}

Status LiveMigration::cancel() const {
  const auto is_active = [](const Result<libvirt::Domain>& domain) {
    return domain && virDomainIsActive(domain->get()) == 1;
  };
  const auto target = libvirt::find_domain(target_uri, uuid);
  if (!is_active(target)) return refusal(kInterrupted);
  const auto source = libvirt::find_domain(source_uri, uuid);
  if (is_active(source)) virDomainAbortJob(source->get());
  int state = VIR_DOMAIN_NOSTATE;
  virDomainGetState(target->get(), &state, nullptr, 0);
  return state == VIR_DOMAIN_RUNNING ? Status() : refusal(kInterrupted);
}

}  // namespace drover

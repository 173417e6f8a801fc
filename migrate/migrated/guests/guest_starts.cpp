#include "migrate/migrated/guests/guest_starts.h"

#include <fmt/format.h>

#include "common/log.h"
#include "migrate/migrated/programs/spawn.h"

namespace drover {

Result<std::unique_ptr<Place>> GuestStarts::start_guest(const PlaceKey& key, bool for_tasks) {
  const auto& [home, job, epoch] = key;
  DROVER_TRY(const uid_t uid, table_.uids().take());
  GuestCgroup group =
      GuestCgroup::make(fmt::format("{}-{}-{}", home, job, epoch), context_.settings.guest_weight);
  if (!group.shortfall().empty())
    log_warn("guest uid {}: running without a CPU weight: {}", uid, group.shortfall());
  if (group.unit_has_other_weight()) set_unit_weight();
  auto place = std::make_unique<Place>(std::move(group), uid, PlaceState::kPrepared);
  table_.write_down(key, *place);
  auto started = [&]() -> Result<Program> {
    const SpawnSettings& settings = context_.settings.spawn;
    const std::vector<std::string> join = place->cgroup.join_files();
    DROVER_TRY(Spawned spawned,
               for_tasks ? spawn_task_host(settings, join) : spawn_guest(settings, uid, join));
    return Program::started(std::move(spawned));
  }();
  if (!started) {
    table_.clean_up(*place);
    return started.error().within(for_tasks ? "cannot start task-host"
                                            : "cannot start the guest supervisor");
  }
  place->program.emplace(*std::move(started));
  return place;
}

void GuestStarts::set_unit_weight() {
  if (setting_weight_) return;
  const auto pid = start_setting_guests_weight(context_.settings.guest_weight);
  if (!pid) return log_warn("cannot apply guest-weight: {}", pid.error().message());
  setting_weight_ = true;
  children_.expect(*pid, [this](int status) {
    setting_weight_ = false;
    if (status != 0) log_warn("cannot apply guest-weight: systemctl set-property failed");
  });
}

}  // namespace drover

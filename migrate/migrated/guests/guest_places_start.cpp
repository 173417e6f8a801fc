// Starting guest supervisors: for a place, or ahead of one.
#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "common/log.h"
#include "migrate/migrated/guests/guest_places.h"
#include "migrate/migrated/peers/job_id.h"

namespace drover {

Result<std::unique_ptr<GuestPlaces::Place>> GuestPlaces::take_guest(
    const PlaceKey& key, const peer::PrepareBody& request) {
  std::unique_ptr<Place> place;
  const auto spare =
      std::ranges::find_if(spares_, [](const auto& one) { return !one->state.ending(); });
  if (spare != spares_.end() && !request.tasks()) {
    place = std::move(*spare);
    spares_.erase(spare);
  } else {
    DROVER_TRY(place, start_guest(key, SpawnWait::kForExec, request.tasks()));
  }
  place->request = request;
  write_down(key, *place);
  if (const Status listens = listen(key, *place); !listens) {
    place->program->signal(SIGKILL);
    clean_up(std::make_shared<GuestCgroup>(std::move(place->cgroup)), place->outer_uid, 0);
    return listens.error();
  }
  children_.expect(place->program->pid(), [this, key](int status) { guest_gone(key, status); });
  place->expiry = context_.loop.after(
      kUnusedLife, [this, key] { end_guest(key, "timed out waiting for the process"); });
  return place;
}

Result<std::unique_ptr<GuestPlaces::Place>> GuestPlaces::start_guest(const PlaceKey& key,
                                                                     SpawnWait wait,
                                                                     bool for_tasks) {
  const auto& [home, job, epoch] = key;
  DROVER_TRY(const uid_t uid, uids_.take());
  GuestCgroup group =
      GuestCgroup::make(fmt::format("{}-{}-{}", home, job, epoch), context_.settings.guest_weight);
  if (!group.shortfall().empty())
    log_warn("guest uid {}: running without a CPU weight: {}", uid, group.shortfall());
  if (group.unit_has_other_weight()) set_unit_weight();
  auto place = std::make_unique<Place>(std::move(group), uid, PlaceState::kPrepared);
  write_down(key, *place);
  auto started = [&]() -> Result<Program> {
    const SpawnSettings& settings = context_.settings.spawn;
    const std::vector<std::string> join = place->cgroup.join_files();
    DROVER_TRY(Spawned spawned, for_tasks ? spawn_task_host(settings, join)
                                          : spawn_guest(settings, uid, join, wait));
    return Program::started(std::move(spawned));
  }();
  if (!started) {
    place->cgroup.remove();
    forget(uid);
    return started.error().within(for_tasks ? "cannot start task-host"
                                            : "cannot start the guest supervisor");
  }
  place->program.emplace(*std::move(started));
  return place;
}

void GuestPlaces::set_unit_weight() {
  if (setting_weight_) return;
  const auto pid = start_setting_guests_weight(context_.settings.guest_weight);
  if (!pid) return log_warn("cannot apply guest-weight: {}", pid.error().message());
  setting_weight_ = true;
  children_.expect(*pid, [this](int status) {
    setting_weight_ = false;
    if (status != 0) log_warn("cannot apply guest-weight: systemctl set-property failed");
  });
}

// A spare is written down as an empty place for a job that does not exist, so that the next
// migrated clears it away like one. Its control group keeps that name: version 2 renames none.
void GuestPlaces::start_spares() {
  start_spares_.reset();
  while (spares_.size() < kSpareGuests) {
    const PlaceKey key{"spare", new_job_id(), 0};
    auto started = start_guest(key, SpawnWait::kNone);
    if (!started) return;  // the move that needs one will say why
    Place& spare = *spares_.emplace_back(*std::move(started));
    const pid_t pid = spare.program->pid();
    children_.expect(pid, [this, pid](int) { spare_gone(pid); });
    spare.expiry = context_.loop.after(kSpareGuestLife, [&spare, key] {
      spare.state.change(PlaceState::kCancelled, trace(key));
      spare.program->signal(SIGKILL);
    });
  }
}

void GuestPlaces::spare_gone(pid_t pid) {
  const auto spare =
      std::ranges::find(spares_, pid, [](const auto& one) { return one->program->pid(); });
  if (spare == spares_.end()) return;
  clean_up(std::make_shared<GuestCgroup>(std::move((*spare)->cgroup)), (*spare)->outer_uid, 0);
  spares_.erase(spare);
}

}  // namespace drover

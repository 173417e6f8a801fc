#include "migrate/migrated/guests/guest_starts.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>

#include "common/log.h"
#include "migrate/migrated/peers/job_id.h"
#include "migrate/migrated/programs/spawn.h"

namespace drover {

Result<std::unique_ptr<Place>> GuestStarts::take_guest(const PlaceKey& key, bool for_tasks) {
  const auto spare =
      std::ranges::find_if(spares_, [](const auto& one) { return !one->state.ending(); });
  if (spare == spares_.end() || for_tasks) return start_guest(key, SpawnWait::kForExec, for_tasks);
  std::unique_ptr<Place> place = std::move(*spare);
  spares_.erase(spare);
  return place;
}

void GuestStarts::expect_more() {
  if (!start_spares_.active())
    start_spares_ = context_.loop.after(kSpareGuestDelay, [this] { start_spares(); });
}

void GuestStarts::abandon() {
  for (const auto& spare : spares_) table_.clear_away(*spare);
}

Result<std::unique_ptr<Place>> GuestStarts::start_guest(const PlaceKey& key, SpawnWait wait,
                                                        bool for_tasks) {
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
    DROVER_TRY(Spawned spawned, for_tasks ? spawn_task_host(settings, join)
                                          : spawn_guest(settings, uid, join, wait));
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

// A spare is written down as an empty place for a job that does not exist, so that the next
// migrated clears it away like one. Its control group keeps that name: version 2 renames none.
void GuestStarts::start_spares() {
  start_spares_.reset();
  while (spares_.size() < kSpareGuests) {
    const PlaceKey key{"spare", new_job_id(), 0};
    auto started = start_guest(key, SpawnWait::kNone);
    if (!started) return;  // the move that needs one will say why
    Place& spare = *spares_.emplace_back(*std::move(started));
    const pid_t pid = spare.program->pid();
    children_.expect(pid, [this, pid](int) { spare_gone(pid); });
    spare.expiry = context_.loop.after(kSpareGuestLife, [&spare, key] {
      spare.state.change(PlaceState::kCancelled, key.trace());
      spare.program->signal(SIGKILL);
    });
  }
}

void GuestStarts::spare_gone(pid_t pid) {
  const auto spare =
      std::ranges::find(spares_, pid, [](const auto& one) { return one->program->pid(); });
  if (spare == spares_.end()) return;
  table_.clean_up(**spare);
  spares_.erase(spare);
}

}  // namespace drover

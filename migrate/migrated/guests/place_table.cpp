#include "migrate/migrated/guests/place_table.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "common/log.h"
#include "common/names.h"
#include "migrate/migrated/jobs/job_record.h"
#include "migrate/migrated/peers/job_id.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kCleanUpPause{200};
constexpr int kCleanUpTries = 50;
/// Between tries after those.
constexpr std::chrono::seconds kLateCleanUpPause{10};

/// A guest has a pair of uids for itself until nothing is left of it.
std::string record_name(uid_t outer_uid) { return "uid-" + std::to_string(outer_uid); }

Result<record::Guest> decode_guest(const std::string& name, const std::string& text) {
  record::Guest guest;
  if (!guest.ParseFromString(text) || record_name(guest.outer_uid()) != name ||
      !valid_name(guest.home()) || !valid_job_id(guest.job()))
    return malformed("not a guest record");
  return guest;
}

}  // namespace

void PlaceTable::remove(const PlaceKey& key) {
  const auto removed = places_.extract(key);
  Place& place = *removed.mapped();
  if (place.state.used() && !is_own_job(removed.key())) {
    local::EndedJob guest;
    guest.set_when_ms(wall_clock_ms());
    guest.set_home(removed.key().home);
    guest.set_uid(place.request.uid());
    guest.set_user(place.request.user());
    guest.set_command(place.request.tasks() ? "(tasks)" : place.request.command());
    guest.set_cpu_away_ns(std::max(place.last.cpu_ns, place.cgroup.cpu_ns()));
    guest.set_wall_ns(std::max<std::int64_t>(guest.when_ms() - place.began_ms, 0) * 1'000'000);
    on_exit_(std::move(guest));
  }
  clean_up(place);
}

PlaceTable::Reserved PlaceTable::reserved(const std::string& except_home) const {
  constexpr std::uint32_t kMostCpus = 4095;
  constexpr std::uint64_t kMostBytes = std::uint64_t{1} << 46;
  std::map<std::pair<std::string, std::string>, Reserved> by_job;
  for (const auto& [key, place] : places_) {
    const peer::Reservation& wanted = place->request.reservation();
    if (!place->request.has_reservation() || place->state.ending() || key.home == except_home)
      continue;
    const std::uint64_t bytes = std::min(wanted.bytes(), kMostBytes);
    const Reserved whole{std::min(wanted.cpus(), kMostCpus), bytes, bytes};
    Reserved& job = by_job.try_emplace({key.home, wanted.job()}, whole).first->second;
    job.unused_bytes -= std::min(job.unused_bytes, place->last.rss_bytes);
  }
  Reserved sum;
  for (const auto& [name, job] : by_job)
    sum = {sum.cpus + job.cpus, sum.bytes + job.bytes, sum.unused_bytes + job.unused_bytes};
  return sum;
}

std::vector<local::Guest> PlaceTable::list() const {
  std::vector<local::Guest> guests;
  for (const auto& [key, place] : places_) {
    local::Guest& guest = guests.emplace_back();
    guest.set_home(key.home);
    guest.set_job(key.job);
    guest.set_epoch(key.epoch);
    guest.set_uid(place->request.uid());
    guest.set_user(place->request.user());
    guest.set_command(place->request.command());
    guest.set_tasks(place->request.tasks());
    if (!guest.tasks()) guest.set_pid(place->request.pid());
    const bool stuck = place->watchdog && place->watchdog->overdue();
    const GuestStatus status = place->state.ending() ? GuestStatus::kEnding
                               : stuck               ? GuestStatus::kStuck
                                                     : place->last.status;
    guest.set_state(std::string(guest_status_word(status)));
    guest.set_cpu_ns(place->last.cpu_ns);
    guest.set_rss_bytes(place->last.rss_bytes);
    guest.set_supervisor(place->program->pid());
  }
  return guests;
}

std::set<std::string> PlaceTable::homes() const {
  std::set<std::string> homes;
  for (const auto& [key, place] : places_) homes.insert(key.home);
  return homes;
}

void PlaceTable::end_guest(const PlaceKey& key, const std::string& why) {
  const auto found = places_.find(key);
  if (found == places_.end() || found->second->state.ending()) return;
  Place& place = *found->second;
  place.state.change(place.state.used() ? PlaceState::kEnding : PlaceState::kCancelled,
                     key.trace());
  log_info("{}: terminating: {}", key.describe(), why);
  place.program->signal(SIGTERM);
  place.expiry =
      context_.loop.after(kTermPatience, [program = &*place.program] { program->signal(SIGKILL); });
}

void PlaceTable::kill_guest(const PlaceKey& key, const std::string& why) {
  end_guest(key, why);
  places_.at(key)->program->signal(SIGKILL);  // one that is stopped takes no other
}

void PlaceTable::end_guests_of(const std::string& node) {
  for (const auto& [key, place] : places_)
    if (key.home == node) end_guest(key, "its home node has been revoked");
}

void PlaceTable::end_task_hosts(const std::string& why) {
  for (const auto& [key, place] : places_)
    if (place->request.tasks()) kill_guest(key, why);
}

void PlaceTable::write_down(const PlaceKey& key, const Place& place) const {
  record::Guest guest;
  guest.set_home(key.home);
  guest.set_job(key.job);
  guest.set_epoch(key.epoch);
  guest.set_pid(place.request.pid());
  guest.set_uid(place.request.uid());
  guest.set_user(place.request.user());
  guest.set_command(place.request.command());
  guest.set_reservation(place.request.reservation().SerializeAsString());
  guest.set_began_ms(place.began_ms);
  guest.set_outer_uid(place.outer_uid);
  for (const std::string& directory : place.cgroup.directories()) guest.add_cgroups(directory);
  guest.set_used(place.has_body());
  guest.set_state(std::string(guest_status_word(place.last.status)));
  guest.set_lease_ms(place.last.lease_ms);
  if (place.program) *guest.mutable_program() = to_record(place.program->identity());
  const Status kept = records_.put(record_name(place.outer_uid), guest.SerializeAsString());
  if (!kept)
    log_error("cannot save a guest record, so a restart will lose track of the guest: {}",
              kept.error().message());
}

std::vector<record::Guest> PlaceTable::written_down() const {
  std::vector<record::Guest> guests;
  for (const auto& [name, text] : records_.all()) {
    if (const auto guest = decode_guest(name, text)) {
      guests.push_back(*guest);
    } else {
      log_warn("record dropped: {}: {}", name, guest.error().message());
      records_.remove(name);
    }
  }
  return guests;
}

void PlaceTable::clear_away(Place& place) {
  place.program->signal(SIGKILL);
  ::waitpid(place.program->pid(), nullptr, 0);
  // The init of its sandbox ends a moment after it.
  for (int i = 0; i < kCleanUpTries && !place.cgroup.remove(); ++i) ::usleep(10'000);
  if (place.cgroup.remove()) forget(place.outer_uid);
}

/// Nothing of a guest may run when its uid is given to the next. What it has left is killed,
/// and dies in its own time.
void PlaceTable::clean_up(const std::shared_ptr<GuestCgroup>& group, uid_t uid, int tries) {
  if (group->remove()) {
    if (tries > kCleanUpTries) log_info("guest uid {}: cleanup complete", uid);
    return forget(uid);
  }
  if (tries == kCleanUpTries)
    log_warn("guest uid {}: the guest has exited, but cannot remove {}; retrying every {} s", uid,
             group->remains(), kLateCleanUpPause / std::chrono::seconds(1));
  const std::uint64_t id = next_clean_up_++;
  const std::chrono::nanoseconds pause =
      tries < kCleanUpTries ? kCleanUpPause : std::chrono::nanoseconds(kLateCleanUpPause);
  clean_ups_[id] = context_.loop.after(pause, [this, group, uid, tries, id] {
    clean_up(group, uid, tries + 1);
    clean_ups_.erase(id);
  });
}

void PlaceTable::forget(uid_t outer_uid) {
  records_.remove(record_name(outer_uid));
  uids_.give_back(outer_uid);
}

}  // namespace drover

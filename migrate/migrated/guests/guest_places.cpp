#include "migrate/migrated/guests/guest_places.h"

#include <fmt/format.h>
#include <sys/wait.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "common/local/messages.h"
#include "common/log.h"
#include "common/privileges.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/migrated/programs/spawn.h"

namespace drover {
namespace {

peer::PeerMessage refused(const Error& why) {
  peer::PeerMessage message;
  const bool link_lost = why.code == ENOLINK;
  message.mutable_refused()->set_why(link_lost ? why.what : why.message());
  message.mutable_refused()->set_link_lost(link_lost);
  return message;
}

}  // namespace

peer::PeerMessage GuestPlaces::prepare(const std::string& from, const peer::PrepareBody& request) {
  const auto answer = make_place(from, request);
  if (!answer) {
    log_info_about(from, "refused {}: {}",
                   PlaceKey{from, request.job(), request.epoch()}.describe(),
                   answer.error().message());
    return refused(answer.error());
  }
  peer::PeerMessage message;
  *message.mutable_prepared() = *answer;
  message.mutable_prepared()->set_realtime_ns(wall_clock().count());
  return message;
}

void GuestPlaces::release(const std::string& from, const peer::ReleaseBody& request) {
  const PlaceKey key{from, request.job(), request.epoch()};
  const auto found = table_.all().find(key);
  // A place with a body in it ends by its channel, not by a message that may be late.
  if (found != table_.all().end() && !found->second->state.used())
    table_.end_guest(key, "canceled by its home node");
}

void GuestPlaces::channel(OwnedFd socket, const Ticket& ticket) {
  const auto owner = tickets_.redeem(ticket, EventLoop::Clock::now());
  const auto found = owner ? table_.all().find(owner->place) : table_.all().end();
  if (found == table_.all().end() || found->second->state.ending())
    return log_info_about(kStrangers, "data port: connection refused: unknown ticket");
  // Failing here, the connection closes.
  if (!owner->place.trace().step("migrated.target.channel")) return;
  Place& place = *found->second;
  if (owner->from_guest) {
    order::GuestOrder order;
    order.mutable_accepted()->set_ticket(to_field(ticket));
    return GuestLines::give_order(place, order, std::array{socket.get()});
  }
  place.state.change(PlaceState::kUsed, owner->place.trace());
  place.expiry.reset();
  place.last.status = GuestStatus::kBuilding;
  table_.write_down(owner->place, place);
  order::GuestOrder order;
  order::HostBody& body = *order.mutable_host_body();
  body.set_job(place.request.job());
  body.set_home(owner->place.home);
  body.set_epoch(place.request.epoch());
  body.set_job_uid(place.request.uid());
  body.set_job_gid(place.request.gid());
  body.set_outer_uid(is_personal_daemon() ? kOnlyId : place.outer_uid);
  body.set_freezable(context_.settings.freezable_guests);
  body.set_key(to_field(place.channel_key));
  body.set_state_format(place.request.home().state_format());
  if (place.cpu.answers_as_home || place.request.tasks())
    body.set_cpuid(place.request.home().cpuid());
  body.set_lacks_instructions(place.cpu.lacks_instructions);
  body.set_shows_own_cpu(place.cpu.shows_own_cpu);
  // Our own end is kept by the guest for whoever comes after us.
  std::vector<int> fds{socket.get(), place.program->socket()->fd()};
  const auto contents = contents_.introduce(owner->place.home, place.request.uid());
  if (contents) fds.push_back(contents->fd());
  GuestLines::give_order(place, order, fds);
  place.channel_key.fill(std::byte{0});
  place.is_starting = true;
  lines_.start_watchdog(owner->place, place);
}

void GuestPlaces::resume() {
  for (const record::Guest& guest : table_.written_down()) lines_.resume_guest(guest);
  static_cast<void>(limit_guests_cpus(context_.settings.guest_cpus));
  contents_.remove_private_files();
  memory_.watch_memory();
}

void GuestPlaces::abandon() {
  memory_.lift_limit();
  for (const auto& [key, place] : table_.all())
    if (!place->has_body()) table_.clear_away(*place);
}

Result<peer::Prepared> GuestPlaces::make_place(const std::string& from,
                                               const peer::PrepareBody& request) {
  const PlaceKey key{from, request.job(), request.epoch()};
  if (const auto found = table_.all().find(key); found != table_.all().end()) {
    if (found->second->state.used() || found->second->state.ending())
      return refusal("has already served this epoch");
    return found->second->answer;
  }
  const auto first = table_.all().lower_bound({from, request.job(), 0});
  for (auto it = first;
       it != table_.all().end() && it->first.job == request.job() && it->first.home == from;) {
    const PlaceKey other = (it++)->first;
    if (other.epoch > request.epoch()) return refusal("has seen a later epoch of this job");
    if (!table_.at(other).state.used()) table_.end_guest(other, "superseded by a later epoch");
  }
  DROVER_CHECK(key.trace().step("migrated.target.asked"));
  const Member* home = context_.membership->active(from);
  if (home == nullptr) return denied("does not know " + from);
  DROVER_TRY(HostState state, host_state(from, request));
  const DaemonSettings& s = context_.settings;
  HostPolicy policy{s.guest_zones,         context_.policy.block(), s.max_guests,
                    s.max_guests_per_user, context_.cpus.own(),     s.accept_tasks};
  policy.is_paused = policy.block && !context_.policy.is_blocked_for_good();
  if (table_.is_own_job(key)) {
    policy.guest_zones = {home->zone};
    policy.block = false;
    state.memory_reserve /= 2;  // that is kept for the node's own work, which this is
    policy.max_guests = policy.max_guests_per_user = SIZE_MAX;
  }
  DROVER_CHECK(admit_body(request, *home, policy, state, machine_));

  DROVER_TRY(Place* const place, add_place(key, request));
  Place& made = *place;
  made.cpu = cpu_hosting(request.home(), machine_, policy);
  made.answer.set_shows_own_cpu(made.cpu.shows_own_cpu);
  memory_.watch_memory();
  if (const Status issued = issue_tickets(key, made); !issued) {
    table_.end_guest(key, issued.error().message());
    return issued.error();
  }
  if (const Status passed = key.trace().step("migrated.target.placed"); !passed) {
    table_.end_guest(key, passed.error().message());
    return passed.error();
  }
  log_info("{}: place prepared{}, uid {}, pid {}", key.describe(),
           request.tasks() ? " for tasks" : "", made.outer_uid, made.program->pid());
  return made.answer;
}

Result<HostState> GuestPlaces::host_state(const std::string& from,
                                          const peer::PrepareBody& request) const {
  // In this order, what arrives in between counts twice rather than not at all.
  // A home keeps to its own reservations, but may not have heard of those of others yet.
  const std::uint64_t promised =
      memory_.promised_memory() +
      (from == context_.settings.node ? 0 : table_.reserved(from).unused_bytes);
  DROVER_TRY(HostState state, read_host_state(memory_.node_memory()));
  state.available_memory -= std::min(state.available_memory, promised);
  state.guests = table_.all().size();
  state.guests_of_user =
      static_cast<std::size_t>(std::ranges::count_if(table_.all(), [&](const auto& entry) {
        return entry.first.home == from && entry.second->request.uid() == request.uid();
      }));
  if (request.tasks() && context_.settings.accept_tasks) state.fuse = has_fuse();
  return state;
}

Result<Place*> GuestPlaces::add_place(const PlaceKey& key, const peer::PrepareBody& request) {
  DROVER_TRY(std::unique_ptr<Place> place, start_guest(key, request.tasks()));
  place->request = request;
  table_.write_down(key, *place);
  if (const Status listens = lines_.listen(key, *place); !listens) {
    place->program->signal(SIGKILL);
    table_.clean_up(*place);
    return listens.error();
  }
  children_.expect(place->program->pid(), [this, key](int status) {
    if (WIFEXITED(status) && WEXITSTATUS(status) != 0) can_start_guests_ = false;
    lines_.guest_gone(key, status);
  });
  place->expiry = context_.loop.after(
      kUnusedLife, [this, key] { table_.end_guest(key, "timed out waiting for the process"); });
  return &table_.add(key, std::move(place));
}

/// It waits for its order, and is not in the table yet.
Result<std::unique_ptr<Place>> GuestPlaces::start_guest(const PlaceKey& key, bool for_tasks) {
  const auto& [home, job, epoch] = key;
  DROVER_TRY(const uid_t uid, table_.uids().take());
  const std::string name = fmt::format("{}-{}-{}", home, job, epoch);
  const bool is_own_job = table_.is_own_job(key);
  GuestCgroup group = is_own_job ? GuestCgroup::make_for_own_job(name)
                                 : GuestCgroup::make(name, context_.settings.guest_weight);
  if (!group.shortfall().empty() && !is_personal_daemon())
    log_warn("guest uid {}: running without a CPU weight: {}", uid, group.shortfall());
  if (const unsigned cpus = context_.settings.guest_cpus; cpus > 0 && !is_personal_daemon())
    if (const Status limited = limit_guests_cpus(cpus); !limited && !is_own_job)
      log_warn_about("guest-cpus", "cannot apply guest-cpus: {}", limited.error().message());
  if (group.unit_has_other_weight()) set_unit_weight();
  auto place = std::make_unique<Place>(std::move(group), uid, PlaceState::kPrepared);
  table_.write_down(key, *place);
  // A process stands still while its body is built, in hundreds of steps that would each wait for
  // a turn among the guests that compute.
  if (!for_tasks && !is_own_job) {
    constexpr std::chrono::seconds kLongestFavor{30};
    place->cgroup.set_favored(true);
    place->favor_end = context_.loop.after(
        kLongestFavor, [&cgroup = place->cgroup] { cgroup.set_favored(false); });
  }
  auto started = [&]() -> Result<Program> {
    SpawnSettings settings = context_.settings.spawn;
    settings.guests_yield = settings.guests_yield && !is_own_job;
    const std::vector<std::string> join = place->cgroup.join_files();
    const SpawnWait wait = can_start_guests_ ? SpawnWait::kNone : SpawnWait::kForExec;
    DROVER_TRY(Spawned spawned, for_tasks ? spawn_task_host(settings, join)
                                          : spawn_guest(settings, uid, join, wait));
    can_start_guests_ = can_start_guests_ || !for_tasks;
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

Status GuestPlaces::issue_tickets(const PlaceKey& key, Place& place) {
  const auto now = EventLoop::Clock::now();
  const Ticket home_ticket = tickets_.issue({key, false}, now, now + kUnusedLife);
  place.answer.set_home_ticket(to_field(home_ticket));
  if (place.request.from_guest())
    place.answer.set_source_ticket(to_field(tickets_.issue({key, true}, now, now + kUnusedLife)));
  DROVER_TRY(const Ticket link, parse_ticket(field_bytes(place.request.link())));
  DROVER_TRY(place.channel_key,
             peers_.body_key(key.home, link, true, key.job, key.epoch, home_ticket));
  return {};
}

}  // namespace drover

#include "migrate/migrated/guests/guest_places.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>

#include "common/kernel_file.h"
#include "common/local/messages.h"
#include "common/log.h"
#include "migrate/process_tree.h"

namespace drover {
namespace {

constexpr std::chrono::seconds kTermPatience{3};
constexpr std::chrono::milliseconds kCleanUpPause{200};
constexpr int kCleanUpTries = 50;
/// Between tries after those.
constexpr std::chrono::seconds kLateCleanUpPause{10};

peer::PeerMessage refused(const Error& why) {
  peer::PeerMessage message;
  const bool link_lost = why.code == ENOLINK;
  message.mutable_refused()->set_why(link_lost ? why.what : why.message());
  message.mutable_refused()->set_link_lost(link_lost);
  return message;
}

std::string describe(const std::string& home, const std::string& job, std::uint64_t epoch) {
  return fmt::format("guest of {} (job {}, epoch {})", home, job.substr(0, 8), epoch);
}

template <class Key>
std::string describe(const Key& key) {
  return describe(std::get<0>(key), std::get<1>(key), std::get<2>(key));
}

}  // namespace

peer::PeerMessage GuestPlaces::prepare(const std::string& from, const peer::PrepareBody& request) {
  const auto answer = make_place(from, request);
  if (!answer) {
    log_info_about(from, "refused {}: {}", describe(from, request.job(), request.epoch()),
                   answer.error().message());
    return refused(answer.error());
  }
  peer::PeerMessage message;
  *message.mutable_prepared() = *answer;
  message.mutable_prepared()->set_realtime_ns(wall_clock().count());
  return message;
}

Result<peer::Prepared> GuestPlaces::make_place(const std::string& from,
                                               const peer::PrepareBody& request) {
  const PlaceKey key{from, request.job(), request.epoch()};
  if (const auto found = places_.find(key); found != places_.end()) {
    if (found->second->state.used() || found->second->state.ending())
      return refusal("has already served this epoch");
    return found->second->answer;
  }
  const auto first = places_.lower_bound({from, request.job(), 0});
  for (auto it = first; it != places_.end() && std::get<1>(it->first) == request.job() &&
                        std::get<0>(it->first) == from;) {
    const PlaceKey other = (it++)->first;
    if (std::get<2>(other) > request.epoch()) return refusal("has seen a later epoch of this job");
    if (!places_.at(other)->state.used()) end_guest(other, "superseded by a later epoch");
  }
  DROVER_CHECK(trace(key).step("migrated.target.asked"));
  const Member* home = context_.membership->active(from);
  if (home == nullptr) return denied("does not know " + from);
  DROVER_TRY(const std::uint32_t protocol, protocol_with(request));
  DROVER_TRY(HostState state, host_state(from, request));
  const DaemonSettings& s = context_.settings;
  HostPolicy policy{s.guest_zones,         context_.policy.block(), s.max_guests,
                    s.max_guests_per_user, context_.cpus.own(),     protocol,
                    s.accept_tasks};
  if (is_own_job(key)) {
    policy.guest_zones = {home->zone};
    policy.block = false;
    state.memory_reserve /= 2;  // that is kept for the node's own work, which this is
    policy.max_guests = policy.max_guests_per_user = SIZE_MAX;
  }
  DROVER_CHECK(admit_body(request, *home, policy, state, machine_));

  DROVER_TRY(auto place, take_guest(key, request));
  Place& made = *places_.emplace(key, std::move(place)).first->second;
  made.cpu = cpu_hosting(request.home(), machine_, policy);
  made.answer.set_protocol(protocol);
  made.answer.set_tasks(request.tasks());
  made.answer.set_shows_own_cpu(made.cpu.shows_own_cpu);
  watch_memory();
  if (const Status issued = issue_tickets(key, made); !issued) {
    end_guest(key, issued.error().message());
    return issued.error();
  }
  if (const Status passed = trace(key).step("migrated.target.placed"); !passed) {
    end_guest(key, passed.error().message());
    return passed.error();
  }
  log_info("{}: place prepared{}, uid {}, pid {}, protocol {}", describe(key),
           request.tasks() ? " for tasks" : "", made.outer_uid, made.program->pid(), protocol);
  if (request.more_follow() && !start_spares_.active())
    start_spares_ = context_.loop.after(kSpareGuestDelay, [this] { start_spares(); });
  return made.answer;
}

Result<HostState> GuestPlaces::host_state(const std::string& from,
                                          const peer::PrepareBody& request) const {
  // In this order, what arrives in between counts twice rather than not at all.
  const std::uint64_t promised = promised_memory();
  DROVER_TRY(HostState state, read_host_state());
  state.available_memory -= std::min(state.available_memory, promised);
  state.guests = places_.size();
  state.guests_of_user =
      static_cast<std::size_t>(std::ranges::count_if(places_, [&](const auto& entry) {
        return std::get<0>(entry.first) == from && entry.second->request.uid() == request.uid();
      }));
  if (request.tasks() && context_.settings.accept_tasks) state.fuse = has_fuse();
  return state;
}

/// The newest version that both ends of the body's channel speak.
Result<std::uint32_t> GuestPlaces::protocol_with(const peer::PrepareBody& request) const {
  const ProtocolRange home{request.oldest_protocol(), request.newest_protocol()};
  const ProtocolRange own = context_.settings.speaks;
  if (request.tasks() && !own.has(kFirstWithTasks))
    return refusal("does not accept tasks: it speaks " + in_words(own));
  if (const auto both = common_protocols(home, own)) return both->newest;
  return refusal(fmt::format("speaks {}, but the deputy of this job speaks {}", in_words(own),
                             in_words(home)));
}

Status GuestPlaces::listen(const PlaceKey& key, Place& place) {
  DROVER_TRY(place.watch, context_.loop.watch(place.program->socket()->fd(), EPOLLIN,
                                              [this, key](std::uint32_t) { guest_says(key); }));
  return {};
}

Status GuestPlaces::issue_tickets(const PlaceKey& key, Place& place) {
  const auto now = EventLoop::Clock::now();
  const Ticket home_ticket = tickets_.issue({key, false}, now, now + kUnusedLife);
  place.answer.set_home_ticket(to_field(home_ticket));
  if (place.request.from_guest())
    place.answer.set_source_ticket(to_field(tickets_.issue({key, true}, now, now + kUnusedLife)));
  DROVER_TRY(const Ticket link, parse_ticket(field_bytes(place.request.link())));
  DROVER_TRY(place.channel_key, peers_.body_key(std::get<0>(key), link, true, std::get<1>(key),
                                                std::get<2>(key), home_ticket));
  return {};
}

void GuestPlaces::release(const std::string& from, const peer::ReleaseBody& request) {
  const PlaceKey key{from, request.job(), request.epoch()};
  const auto found = places_.find(key);
  // A place with a body in it ends by its channel, not by a message that may be late.
  if (found != places_.end() && !found->second->state.used())
    end_guest(key, "canceled by its home node");
}

void GuestPlaces::channel(OwnedFd socket, const Ticket& ticket) {
  const auto owner = tickets_.redeem(ticket, EventLoop::Clock::now());
  const auto found = owner ? places_.find(owner->place) : places_.end();
  if (found == places_.end() || found->second->state.ending())
    return log_info_about(kStrangers, "data port: connection refused: unknown ticket");
  // Failing here, the connection closes.
  if (!trace(owner->place).step("migrated.target.channel")) return;
  Place& place = *found->second;
  if (owner->from_guest) {
    order::GuestOrder order;
    order.mutable_accepted()->set_ticket(to_field(ticket));
    return give_order(place, order, std::array{socket.get()});
  }
  place.state.change(PlaceState::kUsed, trace(owner->place));
  place.expiry.reset();
  place.last.status = GuestStatus::kBuilding;
  write_down(owner->place, place);
  order::GuestOrder order;
  order::HostBody& body = *order.mutable_host_body();
  body.set_job(place.request.job());
  body.set_home(std::get<0>(owner->place));
  body.set_epoch(place.request.epoch());
  body.set_job_uid(place.request.uid());
  body.set_job_gid(place.request.gid());
  body.set_outer_uid(place.outer_uid);
  body.set_freezable(context_.settings.freezable_guests);
  body.set_key(to_field(place.channel_key));
  body.set_protocol(place.answer.protocol());
  body.set_state_format(place.request.home().state_format());
  if (place.cpu.answers_as_home || place.request.tasks())
    body.set_cpuid(place.request.home().cpuid());
  body.set_lacks_instructions(place.cpu.lacks_instructions);
  body.set_shows_own_cpu(place.cpu.shows_own_cpu);
  // Our own end is kept by the guest for whoever comes after us.
  std::vector<int> fds{socket.get(), place.program->socket()->fd()};
  const auto contents = contents_.introduce(std::get<0>(owner->place), place.request.uid());
  if (contents) fds.push_back(contents->fd());
  give_order(place, order, fds);
  place.channel_key.fill(std::byte{0});
  place.is_starting = true;
  start_watchdog(owner->place, place);
}

std::vector<local::Guest> GuestPlaces::list() const {
  std::vector<local::Guest> guests;
  for (const auto& [key, place] : places_) {
    local::Guest& guest = guests.emplace_back();
    guest.set_home(std::get<0>(key));
    guest.set_job(std::get<1>(key));
    guest.set_epoch(std::get<2>(key));
    guest.set_uid(place->request.uid());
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

void GuestPlaces::end_guests_of(const std::string& node) {
  std::vector<PlaceKey> keys;
  for (const auto& [key, place] : places_)
    if (std::get<0>(key) == node) keys.push_back(key);
  for (const PlaceKey& key : keys) end_guest(key, "its home node has been revoked");
}

void GuestPlaces::abandon() {
  // Nobody would raise it when the node's own work needs less.
  if (const Status lifted = lift_guests_memory_limit(memory_cgroup_); !lifted)
    log_warn("cannot remove the guests' memory limit: {}", lifted.error().message());
  std::vector<Place*> empty;
  for (const auto& spare : spares_) empty.push_back(spare.get());
  for (const auto& [key, place] : places_)
    if (!place->has_body()) empty.push_back(place.get());
  for (Place* const place : empty) {
    place->program->signal(SIGKILL);
    ::waitpid(place->program->pid(), nullptr, 0);
    // The init of its sandbox ends a moment after it.
    for (int i = 0; i < kCleanUpTries && !place->cgroup.remove(); ++i) ::usleep(10'000);
    if (place->cgroup.remove()) forget(place->outer_uid);
  }
}

void GuestPlaces::start_watchdog(const PlaceKey& key, Place& place) {
  if (!place.program->identity().sends_keepalives) return;
  place.watchdog.emplace(
      context_.loop, place.program->pid(),
      [this, key](std::chrono::seconds silence) { guest_overdue(key, silence); });
}

/// Its home hears nothing of it either, and decides about the job. Once that has given it up, its
/// body must not run, and would only hold memory here.
void GuestPlaces::guest_overdue(const PlaceKey& key, std::chrono::seconds silence) {
  Place& place = *places_.at(key);
  if (place.state.ending()) return;
  if (silence == kLease)
    log_warn("{}: pid {} is not responding", describe(key), place.program->pid());
  if (place.is_starting && silence <= kHandshakePatience) return;
  const std::chrono::milliseconds told = place.request.tasks()
                                             ? context_.settings.lease
                                             : std::chrono::milliseconds(place.last.lease_ms);
  if (silence <= std::clamp(told, kLease, kLongestLease)) return;
  kill_guest(key, fmt::format("it has not responded for {} s", silence.count()));
}

void GuestPlaces::guest_says(const PlaceKey& key) {
  const auto found = places_.find(key);
  if (found == places_.end()) return;
  Place& place = *found->second;
  auto packet = place.program->socket()->receive(kNoWait, 0);
  if (!packet && packet.error().code == ETIMEDOUT) return;
  if (!packet || !*packet) {
    place.watch.reset();  // it is about to end; if not, it is made to
    if (place.state.ending()) return;
    place.expiry =
        context_.loop.after(kTermPatience, [this, key] { end_guest(key, "it closed its socket"); });
    return;
  }
  place.is_starting = false;
  if (place.watchdog) {
    if (place.watchdog->overdue()) log_info("{}: responding again", describe(key));
    place.watchdog->reset();
  }
  const auto event = decode_message<order::GuestEvent>((*packet)->data, "guest");
  if (!event) return log_warn("{}: {}", describe(key), event.error().message());
  handle_event(key, place, *event);
}

void GuestPlaces::handle_event(const PlaceKey& key, Place& place, const order::GuestEvent& event) {
  switch (event.event_case()) {
    case order::GuestEvent::kDial:
      return dial_for(key, event.dial());
    case order::GuestEvent::kState: {
      const order::GuestState& said = event.state();
      if (place.request.tasks()) {
        place.last = {GuestStatus::kRunning, said.cpu_ns(), said.rss_bytes()};
        return;
      }
      const Report before = place.last;
      place.last = {parse_guest_status(said.state()), said.cpu_ns(), bodies_rss(place),
                    said.lease_ms()};
      if (place.last.status != before.status || place.last.lease_ms != before.lease_ms)
        write_down(key, place);
      if (place.last.status == GuestStatus::kHeld) return;  // its home does not hear
      peer::PeerMessage message;
      peer::BodyState& state = *message.mutable_body_state();
      state.set_job(std::get<1>(key));
      state.set_epoch(std::get<2>(key));
      state.set_state(std::string(guest_status_word(place.last.status)));
      state.set_cpu_ns(place.last.cpu_ns);
      state.set_rss_bytes(place.last.rss_bytes);
      // A second one is the copy in which a child of fork(2) runs.
      if (const auto all = bodies(place); !all.empty())
        state.set_anonymous_bytes(anonymous_memory_of(all.front().pid));
      questions_.tell(std::get<0>(key), std::move(message));
      return;
    }
    case order::GuestEvent::kEnded:
      return log_info("{}: finished: {}", describe(key), event.ended().message());
    case order::GuestEvent::EVENT_NOT_SET:
      return log_warn("{}: unknown message", describe(key));
  }
}

/// A guest may have this daemon connect it to the data port of a member, and to nothing else.
void GuestPlaces::dial_for(const PlaceKey& key, const order::Dial& dial) {
  const auto ticket = parse_ticket(field_bytes(dial.ticket()));
  const auto refuse = [&](const std::string& why) {
    log_warn("{}: refused to connect it to {}: {}", describe(key), dial.address(), why);
    give_socket(key, true, dial.ticket(), refusal(why));
  };
  if (!ticket) return refuse(ticket.error().message());
  Place& place = *places_.at(key);
  if (place.dialling == dial.ticket()) return;  // asked again, when we were started again
  if (!place.state.used() || place.state.ending() || !place.dialling.empty())
    return refuse("unexpected request");
  for (const Member& member : context_.membership->members()) {
    if (member.revoked) continue;
    for (const NodeAddress& address : member.addresses)
      if (format_data_address(address) == dial.address()) {
        place.dialling = dial.ticket();
        return dialler_.dial(addresses_of(member, context_.found),
                             {Preamble::Kind::kBodyChannel, *ticket},
                             [this, key, ticket = dial.ticket()](Result<OwnedFd> socket) {
                               give_socket(key, true, ticket, std::move(socket));
                             });
      }
  }
  refuse("not the data address of a member");
}

void GuestPlaces::give_socket(const PlaceKey& key, bool dialled, const std::string& ticket,
                              Result<OwnedFd> socket) {
  const auto found = places_.find(key);
  if (found == places_.end()) return;
  if (dialled && found->second->dialling == ticket) found->second->dialling.clear();
  order::GuestOrder order;
  order::GuestSocket& answer = dialled ? *order.mutable_dialled() : *order.mutable_accepted();
  answer.set_ticket(ticket);
  if (!socket) answer.set_error(socket.error().message());
  const int fd = socket ? socket->get() : -1;
  give_order(*found->second, order, std::span(&fd, socket ? 1 : 0));
}

/// Never waits for a guest: one that does not read is as good as gone.
void GuestPlaces::give_order(Place& place, const order::GuestOrder& order,
                             std::span<const int> fds) {
  LocalSocket* const socket = place.program->socket();
  const Status sent = socket ? socket->send(encode_message(order), fds, kNoWait)
                             : Status(Error{ENOTCONN, "its socket"});
  if (!sent)
    log_warn("guest {}: cannot send command: {}", place.program->pid(), sent.error().message());
}

void GuestPlaces::end_guest(const PlaceKey& key, const std::string& why) {
  const auto found = places_.find(key);
  if (found == places_.end() || found->second->state.ending()) return;
  Place& place = *found->second;
  place.state.change(place.state.used() ? PlaceState::kEnding : PlaceState::kCancelled, trace(key));
  log_info("{}: terminating: {}", describe(key), why);
  place.program->signal(SIGTERM);
  place.expiry =
      context_.loop.after(kTermPatience, [program = &*place.program] { program->signal(SIGKILL); });
}

void GuestPlaces::kill_guest(const PlaceKey& key, const std::string& why) {
  end_guest(key, why);
  places_.at(key)->program->signal(SIGKILL);  // one that is stopped takes no other
}

void GuestPlaces::guest_gone(const PlaceKey& key, std::optional<int> wait_status) {
  const auto found = places_.find(key);
  if (found == places_.end()) return;
  if (!wait_status)
    log_info("{}: exited", describe(key));
  else if (WIFSIGNALED(*wait_status) && !found->second->state.ending())
    log_error("{}: killed by signal {}", describe(key), WTERMSIG(*wait_status));
  else
    log_info("{}: exited with status {}", describe(key), WEXITSTATUS(*wait_status));
  // What it said last is still in the socket.
  while (found->second->watch.active()) {
    auto packet = found->second->program->socket()->receive(kNoWait, 0);
    if (!packet || !*packet) break;
    if (const auto event = decode_message<order::GuestEvent>((*packet)->data, "guest"))
      if (!event->has_dial()) handle_event(key, *found->second, *event);
  }
  clean_up(std::make_shared<GuestCgroup>(std::move(found->second->cgroup)),
           found->second->outer_uid, 0);
  places_.erase(found);
}

/// Nothing of a guest may run when its uid is given to the next. What it has left is killed,
/// and dies in its own time.
void GuestPlaces::clean_up(const std::shared_ptr<GuestCgroup>& group, uid_t uid, int tries) {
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

}  // namespace drover

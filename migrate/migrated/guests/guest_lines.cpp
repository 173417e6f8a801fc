#include "migrate/migrated/guests/guest_lines.h"

#include <sys/wait.h>

#include <algorithm>

#include "common/local/messages.h"
#include "common/log.h"
#include "migrate/lease.h"
#include "migrate/migrated/jobs/job_record.h"
#include "migrate/migrated/peers/tickets.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kGuestReclaimPause{50};
constexpr std::size_t kMostBytesOfPrograms = 64;

}  // namespace

Status GuestLines::listen(const PlaceKey& key, Place& place) {
  DROVER_TRY(place.watch, context_.loop.watch(place.program->socket()->fd(), EPOLLIN,
                                              [this, key](std::uint32_t) { guest_says(key); }));
  return {};
}

/// Never waits for a guest: one that does not read is as good as gone.
void GuestLines::give_order(Place& place, const order::GuestOrder& order,
                            std::span<const int> fds) {
  LocalSocket* const socket = place.program->socket();
  const Status sent = socket ? socket->send(encode_message(order), fds, kNoWait)
                             : Status(Error{ENOTCONN, "its socket"});
  if (!sent)
    log_warn("guest {}: cannot send command: {}", place.program->pid(), sent.error().message());
}

void GuestLines::start_watchdog(const PlaceKey& key, Place& place) {
  place.watchdog.emplace(
      context_.loop, place.program->pid(),
      [this, key](std::chrono::seconds silence) { guest_overdue(key, silence); });
}

void GuestLines::guest_gone(const PlaceKey& key, std::optional<int> wait_status) {
  const auto found = table_.all().find(key);
  if (found == table_.all().end()) return;
  if (!wait_status)
    log_info("{}: exited", key.describe());
  else if (WIFSIGNALED(*wait_status) && !found->second->state.ending())
    log_error("{}: killed by signal {}", key.describe(), WTERMSIG(*wait_status));
  else
    log_info("{}: exited with status {}", key.describe(), WEXITSTATUS(*wait_status));
  // What it said last is still in the socket.
  while (found->second->watch.active()) {
    auto packet = found->second->program->socket()->receive(kNoWait, 0);
    if (!packet || !*packet) break;
    if (const auto event = decode_message<order::GuestEvent>((*packet)->data, "guest"))
      if (!event->has_dial()) handle_event(key, *found->second, *event);
  }
  table_.remove(key);
}

void GuestLines::resume_guest(const record::Guest& guest) {
  table_.uids().mark_used(guest.outer_uid());
  auto group = GuestCgroup::made_before({guest.cgroups().begin(), guest.cgroups().end()});
  auto place = std::make_unique<Place>(std::move(group), guest.outer_uid(),
                                       guest.used() ? PlaceState::kUsed : PlaceState::kPrepared);
  auto program = Program::find(from_record(guest.program()));
  if (!program) {
    log_info("guest of {} (job {}): exited while migrated was not running", guest.home(),
             guest.job().substr(0, 8));
    return table_.clean_up(*place);
  }
  const PlaceKey key{guest.home(), guest.job(), guest.epoch()};
  place->program.emplace(*std::move(program));
  place->request.set_job(guest.job());
  place->request.set_epoch(guest.epoch());
  place->request.set_pid(guest.pid());
  place->request.set_uid(guest.uid());
  place->request.set_user(guest.user());
  place->request.set_command(guest.command());
  if (peer::Reservation reservation;
      !guest.reservation().empty() && reservation.ParseFromString(guest.reservation()))
    *place->request.mutable_reservation() = std::move(reservation);
  if (guest.began_ms() != 0) place->began_ms = guest.began_ms();
  place->last.status = parse_guest_status(guest.state());
  place->last.lease_ms = guest.lease_ms();
  auto watch = context_.loop.watch(place->program->pidfd(), EPOLLIN,
                                   [this, key](std::uint32_t) { guest_gone(key, std::nullopt); });
  if (!watch) return log_error("guest {}: {}", guest.program().pid(), watch.error().message());
  place->end_watch = *std::move(watch);
  const Place& found = table_.add(key, std::move(place));
  log_info("guest of {} (job {}, epoch {}): reattached, pid {}", guest.home(),
           guest.job().substr(0, 8), guest.epoch(), found.program->pid());
  if (found.state.used())
    reclaim(key, EventLoop::Clock::now() + kReclaimPatience);
  else
    table_.end_guest(key, "its tickets were lost in the restart");
}

/// Its home hears nothing of it either, and decides about the job. Once that has given it up, its
/// body must not run, and would only hold memory here.
void GuestLines::guest_overdue(const PlaceKey& key, std::chrono::seconds silence) {
  Place& place = table_.at(key);
  if (place.state.ending()) return;
  if (silence == kLease)
    log_warn("{}: pid {} is not responding", key.describe(), place.program->pid());
  if (place.is_starting && silence <= kHandshakePatience) return;
  const std::chrono::milliseconds told = place.request.tasks()
                                             ? context_.settings.lease
                                             : std::chrono::milliseconds(place.last.lease_ms);
  if (silence <= std::clamp(told, kLease, kLongestLease)) return;
  table_.kill_guest(key, fmt::format("it has not responded for {} s", silence.count()));
}

void GuestLines::guest_says(const PlaceKey& key) {
  const auto found = table_.all().find(key);
  if (found == table_.all().end()) return;
  Place& place = *found->second;
  auto packet = place.program->socket()->receive(kNoWait, 0);
  if (!packet && packet.error().code == ETIMEDOUT) return;
  if (!packet || !*packet) {
    place.watch.reset();  // it is about to end; if not, it is made to
    if (place.state.ending()) return;
    place.expiry = context_.loop.after(
        PlaceTable::kTermPatience, [this, key] { table_.end_guest(key, "it closed its socket"); });
    return;
  }
  place.is_starting = false;
  if (place.watchdog) {
    if (place.watchdog->overdue()) log_info("{}: responding again", key.describe());
    place.watchdog->reset();
  }
  const auto event = decode_message<order::GuestEvent>((*packet)->data, "guest");
  if (!event) return log_warn("{}: {}", key.describe(), event.error().message());
  handle_event(key, place, *event);
}

void GuestLines::handle_event(const PlaceKey& key, Place& place, const order::GuestEvent& event) {
  switch (event.event_case()) {
    case order::GuestEvent::kDial:
      return dial_for(key, event.dial());
    case order::GuestEvent::kState: {
      const order::GuestState& said = event.state();
      if (place.request.tasks()) {
        place.last = {GuestStatus::kRunning, said.cpu_ns(), said.rss_bytes()};
        place.request.set_command(said.programs().substr(0, kMostBytesOfPrograms));
        return;
      }
      const GuestReport before = place.last;
      const Place::Sizes sizes = place.measure_bodies();
      place.last = {parse_guest_status(said.state()), said.cpu_ns(), sizes.rss_bytes,
                    said.lease_ms()};
      if (place.last.status != before.status && place.last.status != GuestStatus::kBuilding)
        place.cgroup.set_favored(false);
      if (place.last.status != before.status || place.last.lease_ms != before.lease_ms)
        table_.write_down(key, place);
      if (place.last.status == GuestStatus::kHeld) return;  // its home does not hear
      peer::PeerMessage message;
      peer::BodyState& state = *message.mutable_body_state();
      state.set_job(key.job);
      state.set_epoch(key.epoch);
      state.set_state(std::string(guest_status_word(place.last.status)));
      state.set_cpu_ns(place.last.cpu_ns);
      state.set_rss_bytes(place.last.rss_bytes);
      if (sizes.anonymous_bytes) state.set_anonymous_bytes(*sizes.anonymous_bytes);
      questions_.tell(key.home, std::move(message));
      return;
    }
    case order::GuestEvent::kEnded:
      return log_info("{}: finished: {}", key.describe(), event.ended().message());
    case order::GuestEvent::EVENT_NOT_SET:
      return log_warn("{}: unknown message", key.describe());
  }
}

/// A guest may have this daemon connect it to the data port of a member, and to nothing else.
void GuestLines::dial_for(const PlaceKey& key, const order::Dial& dial) {
  const auto ticket = parse_ticket(field_bytes(dial.ticket()));
  const auto refuse = [&](const std::string& why) {
    log_warn("{}: refused to connect it to {}: {}", key.describe(), dial.address(), why);
    give_socket(key, true, dial.ticket(), refusal(why));
  };
  if (!ticket) return refuse(ticket.error().message());
  Place& place = table_.at(key);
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

void GuestLines::give_socket(const PlaceKey& key, bool dialled, const std::string& ticket,
                             Result<OwnedFd> socket) {
  const auto found = table_.all().find(key);
  if (found == table_.all().end()) return;
  if (dialled && found->second->dialling == ticket) found->second->dialling.clear();
  order::GuestOrder order;
  order::GuestSocket& answer = dialled ? *order.mutable_dialled() : *order.mutable_accepted();
  answer.set_ticket(ticket);
  if (!socket) answer.set_error(socket.error().message());
  const int fd = socket ? socket->get() : -1;
  give_order(*found->second, order, std::span(&fd, socket ? 1 : 0));
}

/// One that keeps no socket for us lives on; what it cannot do is to leave for another node.
void GuestLines::reclaim(const PlaceKey& key, EventLoop::Clock::time_point deadline) {
  const auto found = table_.all().find(key);
  if (found == table_.all().end() || found->second->state.ending()) return;
  Place& place = *found->second;
  const Status reclaimed = place.program->reclaim_socket();
  if (!reclaimed && EventLoop::Clock::now() < deadline) {
    place.expiry =
        context_.loop.after(kGuestReclaimPause, [this, key, deadline] { reclaim(key, deadline); });
    return;
  }
  place.expiry.reset();
  const Status listens = reclaimed ? listen(key, place) : reclaimed;
  if (!listens)
    return log_error("guest {} is not accepting commands: {}", place.program->pid(),
                     listens.error().message());
  start_watchdog(key, place);
  order::GuestOrder order;
  order.mutable_resumed();
  give_order(place, order, {});
}

}  // namespace drover

#include "migrate/migrated/moves/place_handshake.h"

#include <fmt/format.h>

#include "common/local/messages.h"
#include "migrate/migrated/peers/user_names.h"

namespace drover {

void PlaceHandshake::start(Purpose purpose) {
  connect(std::make_shared<Attempt>(Attempt{std::move(purpose)}));
}

void PlaceHandshake::release(const std::string& node, const std::string& job, std::uint64_t epoch) {
  peer::PeerMessage message;
  message.mutable_release_body()->set_job(job);
  message.mutable_release_body()->set_epoch(epoch);
  questions_.tell(node, std::move(message));
}

void PlaceHandshake::connect(const AttemptPtr& attempt) {
  attempt->connecting();
  peers_.connect(attempt->node, then(attempt, &PlaceHandshake::linked));
}

Status PlaceHandshake::linked(const AttemptPtr& attempt, Result<Peers::LinkName> link) {
  DROVER_TRY(attempt->link, std::move(link));
  DROVER_TRY(attempt->body, attempt->question());
  DROVER_CHECK(attempt->trace().step("migrated.home.linked"));
  peer::PeerMessage message;
  peer::PrepareBody& prepare = *message.mutable_prepare_body() = attempt->body;
  prepare.set_user(name_for_other_nodes(prepare.uid()));
  *prepare.mutable_home() = machine_;
  prepare.set_link(to_field(attempt->link));
  attempt->asked_at = wall_clock();
  questions_.ask(attempt->node, std::move(message), then(attempt, &PlaceHandshake::prepared));
  if (attempt->is_wanted()) attempt->asked();
  return {};
}

Status PlaceHandshake::prepared(const AttemptPtr& attempt, Result<peer::PeerMessage> answer) {
  const std::string& node = attempt->node;
  if (!answer && answer.error().code == ENOLINK && !std::exchange(attempt->linked_anew, true)) {
    // It ended there without our hearing of it.
    peers_.forget(node, attempt->link);
    connect(attempt);
    return {};
  }
  if (!answer) return answer.error();
  const peer::Prepared& told = answer->prepared();
  DROVER_CHECK(attempt->trace().step("migrated.home.prepared"));
  const auto skew = least_clock_skew(attempt->asked_at,
                                     std::chrono::nanoseconds(told.realtime_ns()), wall_clock());
  if (skew > attempt->most_clock_skew)
    return refusal(fmt::format("the clock of {} differs from this node's by {} ms", node,
                               skew / std::chrono::milliseconds(1)));
  const auto ticket = parse_ticket(field_bytes(told.home_ticket()));
  const Member* member = context_.membership->active(node);
  if (!ticket || member == nullptr) return node_refusal(node + " is no longer a member");
  attempt->ticket = *ticket;
  attempt->accept(told);
  dialler_.dial(addresses_of(*member, context_.found), {Preamble::Kind::kBodyChannel, *ticket},
                then(attempt, &PlaceHandshake::dialled));
  return {};
}

Status PlaceHandshake::dialled(const AttemptPtr& attempt, Result<OwnedFd> socket) {
  if (!socket) return socket.error();
  DROVER_CHECK(attempt->trace().step("migrated.home.dialled"));
  const auto key = peers_.body_key(attempt->node, attempt->link, false, attempt->body.job(),
                                   attempt->body.epoch(), attempt->ticket);
  if (!key) return unreachable("this node " + key.error().message());
  attempt->done(PlaceChannel{*std::move(socket), to_field(*key)});
  return {};
}

template <class T>
std::function<void(Result<T>)> PlaceHandshake::then(const AttemptPtr& attempt, Step<T> step) {
  return [this, attempt, step](Result<T> result) {
    if (!attempt->is_wanted()) return;
    const Status taken = (this->*step)(attempt, std::move(result));
    if (!taken) attempt->done(taken.error());
  };
}

}  // namespace drover

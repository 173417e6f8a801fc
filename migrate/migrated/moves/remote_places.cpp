#include "migrate/migrated/moves/remote_places.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/local/messages.h"
#include "common/local/socket.h"
#include "migrate/image/image.h"
#include "migrate/migrated/moves/move_rules.h"

namespace drover {

void RemotePlaces::request(Wanted wanted) {
  const auto request = std::make_shared<Request>(Request{std::move(wanted)});
  requests_[request->job->id] = request;
  if (has_turn(*request)) return connect(request);
  jobs_.changed(*request->job);
  waiting_.push_back(request);
}

void RemotePlaces::forget(const Job& job) {
  requests_.erase(job.id);
  pass_turn();
}

void RemotePlaces::release(const Job& job) {
  const auto found = requests_.find(job.id);
  if (found == requests_.end() || found->second->asked_at.count() == 0) return;
  peer::PeerMessage message;
  message.mutable_release_body()->set_job(job.id);
  message.mutable_release_body()->set_epoch(job.epoch);
  questions_.tell(found->second->node, std::move(message));
}

bool RemotePlaces::has_turn(const Request& request) const {
  constexpr std::ptrdiff_t kMostToOneNode = 8;
  return kMostToOneNode > std::ranges::count_if(requests_, [&](const auto& other) {
           return other.second->is_under_way && other.second->node == request.node;
         });
}

// From the loop: a request may fail at once, and its owner is not to be called from within itself.
void RemotePlaces::pass_turn() {
  if (!waiting_.empty()) next_turn_ = context_.loop.after(kNoWait, [this] { begin_waiting(); });
}

void RemotePlaces::begin_waiting() {
  std::set<std::string> busy;
  for (const RequestPtr& request : std::exchange(waiting_, {})) {
    if (!is_current(request)) continue;
    if (!busy.contains(request->node) && has_turn(*request)) {
      connect(request);
    } else {
      busy.insert(request->node);
      waiting_.push_back(request);
    }
  }
}

void RemotePlaces::connect(const RequestPtr& request) {
  request->is_under_way = true;
  ++request->job->epoch;
  jobs_.changed(*request->job);
  request->trace().note("process {}: connecting to {} ({})", request->job->pid, request->node,
                        request->reason.words());
  peers_.connect(request->node, then(request, &RemotePlaces::linked));
}

Status RemotePlaces::linked(const RequestPtr& request, Result<Peers::LinkName> link) {
  DROVER_TRY(request->link, std::move(link));
  DROVER_CHECK(request->trace().step("migrated.home.linked"));
  const Job& job = *request->job;
  const auto process = read_process(job.pid);
  if (!process) return process_gone("has exited");
  request->place.rss_bytes = std::max(job.away_rss_bytes, process->rss_bytes + process->swap_bytes);
  DROVER_TRY(request->spoken, spoken_by_deputy(*request));
  peer::PeerMessage message;
  peer::PrepareBody& prepare = *message.mutable_prepare_body();
  prepare.set_job(job.id);
  prepare.set_epoch(job.epoch);
  prepare.set_pid(job.pid);
  prepare.set_uid(job.uid);
  prepare.set_gid(job.gid);
  const std::uint64_t bytes = std::max(request->place.rss_bytes, request->replay_bytes.value_or(0));
  prepare.set_memory_bytes(std::max(job.options.memory_bytes, bytes));
  *prepare.mutable_home() = machine_;
  prepare.set_link(to_field(request->link));
  prepare.set_from_guest(request->is_hop);
  prepare.set_oldest_protocol(request->spoken.oldest);
  prepare.set_newest_protocol(request->spoken.newest);
  prepare.set_more_follow(request->more_follow);
  request->asked_at = wall_clock();
  questions_.ask(request->node, std::move(message), then(request, &RemotePlaces::prepared));
  if (is_current(request)) request->asked();
  return {};
}

Status RemotePlaces::prepared(const RequestPtr& request, Result<peer::PeerMessage> answer) {
  const std::string& node = request->node;
  if (!answer && answer.error().code == ENOLINK && !std::exchange(request->linked_anew, true)) {
    // It ended there without our hearing of it.
    peers_.forget(node, request->link);
    connect(request);
    return {};
  }
  if (!answer) return answer.error();
  const peer::Prepared& told = answer->prepared();
  if (!request->spoken.has(told.protocol()))
    return node_refusal(fmt::format("{} chose version {} of the protocol, but this node speaks {}",
                                    node, told.protocol(), in_words(request->spoken)));
  const bool needs_protection =
      request->replay_bytes || request->job->options.protect == ProtectMode::kRequire;
  if (needs_protection && told.protocol() < kFirstWithProtection)
    return node_refusal(
        fmt::format("{} cannot protect it in version {} of the protocol", node, told.protocol()));
  if (request->replay_bytes &&
      told.protocol() < std::min(kFirstWithRecordedTime, request->spoken.newest))
    return node_refusal(
        fmt::format("{} cannot replay it in version {} of the protocol", node, told.protocol()));
  request->place.protocol = told.protocol();
  request->place.source_ticket = told.source_ticket();
  // A program's loader has yet to map its libraries, which would bring it home from an older node,
  // and to choose their code by the CPU.
  request->place.takes_at_exec = told.protocol() >= kFirstWithMappings && !told.shows_own_cpu();
  if (request->place.takes_at_exec)
    take_at_exec_.insert(node);
  else
    take_at_exec_.erase(node);
  DROVER_CHECK(request->trace().step("migrated.home.prepared"));
  const auto skew = least_clock_skew(request->asked_at,
                                     std::chrono::nanoseconds(told.realtime_ns()), wall_clock());
  if (skew > kMostClockSkew)
    return refusal(fmt::format("the clock of {} differs from this node's by {} ms", node,
                               skew / std::chrono::milliseconds(1)));
  const auto ticket = parse_ticket(field_bytes(told.home_ticket()));
  const Member* member = context_.membership->active(node);
  if (!ticket || member == nullptr) return node_refusal(node + " is no longer a member");
  request->ticket = *ticket;
  request->place.lender = arrange_loan(*request);
  dialler_.dial(addresses_of(*member, context_.found), {Preamble::Kind::kBodyChannel, *ticket},
                then(request, &RemotePlaces::dialled));
  return {};
}

Status RemotePlaces::dialled(const RequestPtr& request, Result<OwnedFd> socket) {
  DROVER_TRY(request->place.socket, std::move(socket));
  DROVER_CHECK(request->trace().step("migrated.home.dialled"));
  const auto key = peers_.body_key(request->node, request->link, false, request->job->id,
                                   request->job->epoch, request->ticket);
  if (!key) return unreachable("this node " + key.error().message());
  request->place.key = to_field(*key);
  // Deputies have precedence while they move: hundreds would leave their own processes no CPU.
  constexpr std::chrono::seconds kForSmallMove{3};
  request->end_of_turn = context_.loop.after(kForSmallMove, [this, own = request.get()] {
    own->is_under_way = false;
    pass_turn();
  });
  request->ready(std::move(request->place));
  return {};
}

template <class T>
std::function<void(Result<T>)> RemotePlaces::then(const RequestPtr& request, Step<T> step) {
  return [this, request, step](Result<T> result) {
    if (!is_current(request)) return;
    const Status taken = (this->*step)(request, std::move(result));
    if (!taken) request->ready(taken.error());
  };
}

/// Gives RemotePlace::lender. The lender is not waited for: it may be gone.
std::string RemotePlaces::arrange_loan(const Request& request) {
  const Job& job = *request.job;
  if (request.is_hop || request.replay_bytes || request.place.protocol < kFirstWithSharing)
    return {};
  const auto node =
      lenders_.lender_for(job.uid, job.command, request.node, EventLoop::Clock::now());
  const Member* const member = node ? context_.membership->active(*node) : nullptr;
  if (member == nullptr || !check_move_target(context_, *node)) return {};
  HopOrder lender{format_data_address(member->addresses.front()),
                  random_ticket(),
                  {},
                  job.epoch,
                  request.place.protocol};
  if (getentropy(lender.key.data(), lender.key.size()) != 0) return {};
  peer::PeerMessage message;
  message.mutable_lend()->set_uid(job.uid);
  message.mutable_lend()->set_ticket(to_field(lender.ticket));
  message.mutable_lend()->set_key(to_field(lender.key));
  questions_.tell(*node, std::move(message));
  return to_field(lender.encode());
}

/// False if it has been given up while one of its steps was under way.
bool RemotePlaces::is_current(const RequestPtr& request) const {
  const auto found = requests_.find(request->job->id);
  return found != requests_.end() && found->second == request;
}

/// A new one speaks what this node does; one that has been there longer may be of another version.
Result<ProtocolRange> RemotePlaces::spoken_by_deputy(const Request& request) const {
  const ProtocolRange own = context_.settings.speaks;
  const bool is_away = request.is_hop || request.replay_bytes;
  if (!is_away || !request.job->deputy) return own;
  const ProtocolRange its = request.job->deputy->speaks;
  if (const auto both = common_protocols(own, its)) return *both;
  return refusal(fmt::format("has a deputy that speaks {}, but this node speaks {}", in_words(its),
                             in_words(own)));
}

}  // namespace drover

#include "common/local/server.h"

#include <utility>

#include "common/local/messages.h"
#include "common/log.h"
#include "common/names.h"
#include "common/reason.h"

namespace drover {
namespace {

/// Who tries again and again does not fill the log.
constexpr char kLocalUsers[] = "local users";

Status check_target(const std::string& target) {
  if (!valid_name(target)) return invalid_input("invalid node name");
  return {};
}

}  // namespace

Result<local::Request> parse_local_request(ByteView data) {
  DROVER_TRY(auto request, decode_message<local::Request>(data, "request"));
  using Case = local::Request;
  switch (request.request_case()) {
    case Case::kRegisterJob:
      if (!request.register_job().start_on().empty())
        DROVER_CHECK(check_target(request.register_job().start_on()));
      break;
    case Case::kMigrateJob:
      if (request.migrate_job().pid() <= 0) return invalid_input("not a process id");
      DROVER_CHECK(check_target(request.migrate_job().target()));
      break;
    case Case::kJobDetails:
      if (request.job_details().pid() <= 0) return invalid_input("not a process id");
      break;
    case Case::kLockJob:
      if (request.lock_job().pid() <= 0) return invalid_input("not a process id");
      break;
    case Case::kRelayOrder:
      DROVER_CHECK(check_target(request.relay_order().node()));
      break;
    case Case::kExplainJob:
      if (request.explain_job().pid() <= 0) return invalid_input("not a process id");
      break;
    case Case::REQUEST_NOT_SET:
      return refusal("request not supported by this daemon");
    default:
      break;
  }
  return request;
}

Result<std::unique_ptr<LocalServer>> LocalServer::open(EventLoop& loop, const std::string& path,
                                                       Asked asked, Closed closed) {
  std::unique_ptr<LocalServer> self(new LocalServer(loop, std::move(asked), std::move(closed)));
  DROVER_CHECK(self->listen(path));
  return self;
}

Status LocalServer::listen(const std::string& path) {
  DROVER_TRY(LocalListener listener, LocalListener::open(path));
  const auto accept = [this, at = entrances_.size()](std::uint32_t) {
    accept_one(entrances_[at].listener);
  };
  DROVER_TRY(EventLoop::Hold watch, loop_.watch(listener.fd(), EPOLLIN, accept));
  entrances_.push_back({std::move(listener), std::move(watch)});
  return {};
}

bool LocalServer::has_room(uid_t uid, std::size_t own, std::size_t all) {
  return all < kMostConnections && own < kMostConnections - all &&
         (uid == 0 || own < kMostOfOneUser);
}

void LocalServer::accept_one(LocalListener& listener) {
  auto socket = listener.accept(kNoWait);
  if (!socket) return;
  const auto who = socket->peer();
  if (!who) return;
  const auto own = counted_.find(who->uid);
  if (!has_room(who->uid, own == counted_.end() ? 0 : own->second, all_counted_)) {
    log_warn_about(kLocalUsers, "local socket: too many connections from uid {}", who->uid);
    return;
  }
  const std::uint64_t id = next_++;
  auto connection = std::make_unique<Connection>(*std::move(socket), *who);
  auto watch =
      loop_.watch(connection->socket.fd(), EPOLLIN, [this, id](std::uint32_t) { read(id); });
  if (!watch) return;
  connection->watch = *std::move(watch);
  count(*connection, true);
  connections_.emplace(id, std::move(connection));
}

void LocalServer::read(std::uint64_t id) {
  const auto found = connections_.find(id);
  if (found == connections_.end()) return;
  Connection& connection = *found->second;
  if (!connection.unsent.empty()) return send_unsent(id);
  auto packet = connection.socket.receive(kNoWait, 0);
  if (!packet && packet.error().code == ETIMEDOUT) return;
  if (!packet || !*packet) return close(id);
  const auto request = parse_local_request((*packet)->data);
  if (!request) return answer(id, request.error());
  // Hang-ups are still told; requests wait.
  if (!loop_.change(connection.watch, EPOLLRDHUP)) return close(id);
  count(connection, !request->has_enqueue());
  asked_(connection.who, *request,
         [this, id](Result<Replies> replies) { answer(id, std::move(replies)); });
}

void LocalServer::answer(std::uint64_t id, Result<Replies> replies) {
  const auto found = connections_.find(id);
  if (found == connections_.end()) return;  // who asked has gone
  Connection& connection = *found->second;
  count(connection, true);
  if (!replies) {
    local::Reply refused;
    refused.set_error(replies.error().message());
    refused.set_error_kind(static_cast<std::uint32_t>(replies.error().kind));
    refused.set_error_code(std::string(reason_name(replies.error().reason)));
    replies = Replies{std::move(refused)};
  }
  for (std::size_t i = 0; i < replies->size(); ++i) {
    (*replies)[i].set_more(i + 1 < replies->size());
    connection.unsent.push_back(std::move((*replies)[i]));
  }
  send_unsent(id);
}

/// As much as there is room for; the rest when the other end has read some.
void LocalServer::send_unsent(std::uint64_t id) {
  Connection& connection = *connections_.at(id);
  auto& unsent = connection.unsent;
  const std::size_t before = unsent.size();
  while (!unsent.empty()) {
    const Status sent = connection.socket.send(encode_message(unsent.front()), {}, kNoWait);
    if (!sent && sent.error().code != ETIMEDOUT) return close(id);
    if (!sent) break;
    unsent.pop_front();
  }
  if (unsent.empty())
    connection.patience.reset();
  else if (unsent.size() < before || !connection.patience.active())
    connection.patience = loop_.after(kReadPatience, [this, id] { close(id); });
  if (!loop_.change(connection.watch, unsent.empty() ? EPOLLIN : EPOLLOUT)) close(id);
}

void LocalServer::close(std::uint64_t id) {
  const auto found = connections_.find(id);
  if (found == connections_.end()) return;
  const std::unique_ptr<Connection> connection = std::move(found->second);
  connections_.erase(found);
  connection->watch.reset();
  count(*connection, false);
  closed_(connection->who);
}

void LocalServer::count(Connection& connection, bool counts) {
  if (std::exchange(connection.counted, counts) == counts) return;
  if (counts) {
    ++all_counted_;
    ++counted_[connection.who.uid];
  } else {
    --all_counted_;
    if (--counted_[connection.who.uid] == 0) counted_.erase(connection.who.uid);
  }
}

}  // namespace drover

#include "migrate/migrated/peers/data_port.h"

#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <utility>

#include "common/log.h"
#include "common/net/tcp_socket.h"

namespace drover {
namespace {

Status set_blocking(int fd, bool blocking) {
  const int flags = ::fcntl(fd, F_GETFL);
  const int wanted = blocking ? flags & ~O_NONBLOCK : flags | O_NONBLOCK;
  if (flags < 0 || ::fcntl(fd, F_SETFL, wanted) < 0) return errno_error("fcntl");
  return {};
}

}  // namespace

Result<std::unique_ptr<DataPort>> DataPort::open(EventLoop& loop, const std::string& host,
                                                 std::uint16_t port, Receiver receiver) {
  const std::string what = "data port " + host + ":" + std::to_string(port);
  DROVER_TRY(OwnedFd fd, tcp_listen(host, port, what));
  std::unique_ptr<DataPort> self(new DataPort(loop, std::move(fd), std::move(receiver)));
  self->port_ = port_of(self->listener_);
  DROVER_TRY(self->watch_, loop.watch(self->listener_.get(), EPOLLIN,
                                      [p = self.get()](std::uint32_t) { p->accept_one(); }));
  return self;
}

void DataPort::accept_one() {
  OwnedFd fd(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
  if (!fd) {
    // Out of descriptors: the oldest guest at the door makes room.
    if ((errno == EMFILE || errno == ENFILE) && !pending_.empty()) pending_.pop_front();
    return;
  }
  if (pending_.size() >= kMostPending) pending_.pop_front();
  const Entry entry = pending_.emplace(pending_.end());
  entry->socket = std::move(fd);
  auto watch = loop_.watch(entry->socket.get(), EPOLLIN,
                           [this, entry](std::uint32_t) { read_preamble(entry); });
  if (!watch) {
    pending_.erase(entry);
    return;
  }
  entry->watch = *std::move(watch);
  entry->timer = loop_.after(kPreamblePatience, [this, entry] { pending_.erase(entry); });
}

void DataPort::read_preamble(Entry entry) {
  const ssize_t n = ::recv(entry->socket.get(), entry->data.data() + entry->size,
                           kPreambleBytes - entry->size, MSG_DONTWAIT);
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (n <= 0) {
    pending_.erase(entry);
    return;
  }
  entry->size += static_cast<std::size_t>(n);
  if (entry->size < kPreambleBytes) return;
  const auto preamble = parse_preamble(entry->data);
  entry->watch.reset();
  OwnedFd socket = std::move(entry->socket);
  pending_.erase(entry);
  if (!preamble) {
    log_info_about(kStrangers, "data port: connection refused: {}", preamble.error().message());
    return;
  }
  const int on = 1;
  ::setsockopt(socket.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  if (set_blocking(socket.get(), true)) receiver_(std::move(socket), *preamble);
}

struct Dialler::Attempt {
  std::vector<NodeAddress> addresses;
  std::size_t next = 0;
  NodeAddress address;      // the one that is being tried
  IpAddresses ips;          // what is left to try of it; the first is being tried
  bool resolving = false;   // there are none yet
  bool has_failed = false;  // at one of its ips
  Preamble preamble;
  Done done;
  Error last = unreachable("has no address");
  OwnedFd socket;
  EventLoop::Hold watch;  // before the socket goes
  EventLoop::Hold timer;
};

Dialler::~Dialler() {
  for (auto& [key, attempt] : attempts_) attempt->watch.reset();
}

void Dialler::dial(std::vector<NodeAddress> addresses, const Preamble& preamble, Done done) {
  auto attempt = std::make_shared<Attempt>();
  attempt->addresses = std::move(addresses);
  attempt->preamble = preamble;
  attempt->done = std::move(done);
  attempts_.emplace(attempt.get(), attempt);
  attempt->timer =
      loop_.after(std::chrono::nanoseconds::zero(), [this, attempt] { next_address(attempt); });
}

void Dialler::next_address(const std::shared_ptr<Attempt>& attempt) {
  if (attempt->ips.empty()) {
    if (attempt->next >= attempt->addresses.size()) return finish(attempt, attempt->last);
    attempt->address = attempt->addresses[attempt->next++];
    attempt->has_failed = false;
  }
  attempt->timer = loop_.after(kPatience, [this, attempt] {
    failed(attempt, attempt->resolving
                        ? unreachable(attempt->address.host + ": the name server is not responding")
                        : Error{ETIMEDOUT, format_data_address(attempt->address)});
  });
  attempt->ips.empty() ? resolve(attempt) : connect(attempt);
}

void Dialler::resolve(const std::shared_ptr<Attempt>& attempt) {
  const auto ips = names_.find(attempt->address.host);
  attempt->resolving = !ips;
  if (ips && !*ips) return failed(attempt, unreachable(attempt->address.host + ": unknown host"));
  if (ips) {
    attempt->ips = **ips;
    return connect(attempt);
  }
  if (names_watch_.active()) return;
  auto watch = loop_.watch(names_.poll_fd(), EPOLLIN, [this](std::uint32_t) { names_resolved(); });
  if (!watch) return failed(attempt, watch.error());
  names_watch_ = *std::move(watch);
}

void Dialler::names_resolved() {
  names_.clear_poll_fd();
  for (const auto& [key, attempt] : attempts_)
    if (attempt->resolving) resolve(attempt);
}

void Dialler::connect(const std::shared_ptr<Attempt>& attempt) {
  const std::string what = format_data_address(attempt->address);
  const auto found = tcp_address(attempt->ips.front(), attempt->address.data_port);
  if (!found) return failed(attempt, found.error());
  attempt->socket.reset(
      ::socket((*found)->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!attempt->socket) return failed(attempt, errno_error(what));
  const int on = 1;
  ::setsockopt(attempt->socket.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  if (::connect(attempt->socket.get(), (*found)->ai_addr, (*found)->ai_addrlen) < 0 &&
      errno != EINPROGRESS)
    return failed(attempt, errno_error(what));
  auto watch = loop_.watch(attempt->socket.get(), EPOLLOUT, [this, attempt, what](std::uint32_t) {
    int code = 0;
    socklen_t size = sizeof code;
    ::getsockopt(attempt->socket.get(), SOL_SOCKET, SO_ERROR, &code, &size);
    if (code != 0)
      failed(attempt, Error{code, what});
    else
      connected(attempt);
  });
  if (!watch) return failed(attempt, watch.error());
  attempt->watch = *std::move(watch);
}

void Dialler::connected(const std::shared_ptr<Attempt>& attempt) {
  attempt->watch.reset();
  const auto data = encode_preamble(attempt->preamble);
  // The send buffer of a new connection has room for it.
  if (::send(attempt->socket.get(), data.data(), data.size(), MSG_NOSIGNAL) !=
      static_cast<ssize_t>(data.size()))
    return failed(attempt, errno_error("send"));
  if (const Status blocking = set_blocking(attempt->socket.get(), true); !blocking)
    return failed(attempt, blocking.error());
  names_.prefer(attempt->address.host, attempt->ips.front());
  finish(attempt, std::move(attempt->socket));
}

void Dialler::failed(const std::shared_ptr<Attempt>& attempt, const Error& why) {
  attempt->watch.reset();
  attempt->socket.reset();
  attempt->resolving = false;
  // The first address of a name is where the node is expected: that error says most.
  if (!std::exchange(attempt->has_failed, true)) attempt->last = why;
  if (!attempt->ips.empty()) attempt->ips.erase(attempt->ips.begin());
  attempt->timer =
      loop_.after(std::chrono::nanoseconds::zero(), [this, attempt] { next_address(attempt); });
}

void Dialler::finish(const std::shared_ptr<Attempt>& attempt, Result<OwnedFd> outcome) {
  attempt->timer.reset();
  attempts_.erase(attempt.get());
  attempt->done(std::move(outcome));
}

std::string format_data_address(const NodeAddress& address) {
  const bool v6 = address.host.find(':') != std::string::npos;
  return (v6 ? "[" + address.host + "]" : address.host) + ":" + std::to_string(address.data_port);
}

}  // namespace drover

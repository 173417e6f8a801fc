#include "common/net/control_bus.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <sys/eventfd.h>
#include <sys/socket.h>

#include <algorithm>
#include <csignal>
#include <map>
#include <mutex>
#include <thread>
#include <utility>
#include <zmq.hpp>

#include "common/crash_report.h"
#include "common/log.h"
#include "common/net/bus_sender.h"
#include "common/net/tcp_socket.h"
#include "common/owned_fd.h"

#if defined(__SANITIZE_THREAD__)
// ZeroMQ hands memory from thread to thread by atomics that this sanitizer cannot see in a
// library built without it. Only accesses below a call into ZeroMQ, or its
// libsodium, are left out.
extern "C" const char* __tsan_default_suppressions() {
  return "called_from_lib:libzmq.so\ncalled_from_lib:libsodium.so\n"
         "race:libzmq.so\nrace:libsodium.so\n";
}
#endif

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;

constexpr char kZapDomain[] = "drover";
constexpr char kZapEndpoint[] = "inproc://zeromq.zap.01";  // fixed by RFC 27
constexpr std::size_t kMostTakenAtOnce = 1024;
constexpr milliseconds kQueueTick{200};

/// An event that stays up until it is taken down (eventfd(2)).
class Event {
 public:
  static Result<Event> create() {
    Event event;
    event.fd_ = OwnedFd(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    if (!event.fd_) return errno_error("eventfd");
    return event;
  }
  void raise() const {
    const std::uint64_t one = 1;
    [[maybe_unused]] const ssize_t n = ::write(fd_.get(), &one, sizeof one);
  }
  void clear() const {
    std::uint64_t count = 0;
    [[maybe_unused]] const ssize_t n = ::read(fd_.get(), &count, sizeof count);
  }
  int fd() const { return fd_.get(); }

 private:
  OwnedFd fd_;
};

}  // namespace

std::vector<NodeAddress> addresses_of(const Member& member, const FoundAddresses& found) {
  std::vector<NodeAddress> addresses = member.addresses;
  if (const auto ip = found.find(member.name); ip != found.end())
    addresses.insert(addresses.begin(), member.addresses.front())->host = ip->second;
  return addresses;
}

class ControlBus::Core {
 public:
  Core(const Plane& plane, const CurveKeys& keys, std::shared_ptr<const Membership> members,
       OwnedFd listener, Event wake, Event ready)
      : plane_(plane),
        keys_(keys),
        listener_(std::move(listener)),
        wake_(std::move(wake)),
        ready_(std::move(ready)) {
    shared_.members = std::move(members);
  }
  ~Core();

  /// Makes the sockets and starts the thread. Throws zmq::error_t, std::system_error.
  void start();

  Status send(const std::string& node, ByteView payload);
  std::optional<BusMessage> receive();
  void set_membership(std::shared_ptr<const Membership> members);
  FoundAddresses found() {
    const std::lock_guard lock(shared_.mutex);
    return shared_.found;
  }
  void set_found(FoundAddresses found) {
    const std::lock_guard lock(shared_.mutex);
    shared_.found = std::move(found);
  }
  int poll_fd() const { return ready_.fd(); }
  std::uint16_t port() const { return port_of(listener_); }

 private:
  // All below is the thread's own.
  void run();
  bool step();
  void open_router();
  void apply_distrust();
  void answer_zap();
  void take_incoming();
  void take_one(zmq::message_t& message);

  const Plane& plane_;
  const CurveKeys keys_;
  const OwnedFd listener_;
  const Event wake_;   // the interface has something for the thread
  const Event ready_;  // `incoming` is not empty
  bus::Shared shared_;

  zmq::context_t context_;
  zmq::socket_t zap_;
  zmq::socket_t router_;
  bus::Sender sender_{plane_, keys_, shared_, context_};
  std::thread thread_;
};

ControlBus::ControlBus(std::unique_ptr<Core> core) : core_(std::move(core)) {}
ControlBus::ControlBus(ControlBus&&) noexcept = default;
ControlBus& ControlBus::operator=(ControlBus&&) noexcept = default;
ControlBus::~ControlBus() = default;

Result<ControlBus> ControlBus::open(const NodeKeys& keys, std::shared_ptr<const Membership> members,
                                    const std::string& bind_host, std::uint16_t port) {
  static constexpr Plane kControl = {"control bus",
                                     &NodePublicKeys::control,
                                     &Membership::active_by_control,
                                     [](std::uint16_t control_port) { return control_port; },
                                     kMaxBusMessageBytes,
                                     1024,
                                     32 << 20,
                                     kBusMessageLife,
                                     std::chrono::seconds(0),
                                     true};
  return open(kControl, keys.control(), std::move(members), bind_host, port);
}

Result<ControlBus> ControlBus::open_gossip(const CurveKeys& gossip,
                                           std::shared_ptr<const Membership> members,
                                           const std::string& bind_host, std::uint16_t port) {
  static constexpr Plane kGossip = {
      "gossip",    &NodePublicKeys::gossip, &Membership::active_by_gossip,
      gossip_port, kMaxGossipBusBytes,      128,
      1 << 20,     kGossipBusLife,          kGossipIdle,
      false};
  return open(kGossip, gossip, std::move(members), bind_host, port);
}

Result<ControlBus> ControlBus::open(const Plane& plane, const CurveKeys& keys,
                                    std::shared_ptr<const Membership> members,
                                    const std::string& bind_host, std::uint16_t port) {
  // A socket of ours, so that ZeroMQ's side of it can be remade at any time.
  const auto where = std::string(plane.name) + " at " + bind_host + " port " + std::to_string(port);
  DROVER_TRY(OwnedFd listener, tcp_listen(bind_host, port, where));
  DROVER_TRY(Event wake, Event::create());
  DROVER_TRY(Event ready, Event::create());
  try {
    auto core = std::make_unique<Core>(plane, keys, std::move(members), std::move(listener),
                                       std::move(wake), std::move(ready));
    core->start();
    return ControlBus(std::move(core));
  } catch (const std::exception& e) {
    return Error{0, std::string(plane.name) + ": " + e.what()};
  }
}

Status ControlBus::send(const std::string& node, ByteView payload) {
  return core_->send(node, payload);
}
std::optional<BusMessage> ControlBus::receive() { return core_->receive(); }
FoundAddresses ControlBus::found() const { return core_->found(); }
void ControlBus::set_found(FoundAddresses found) { core_->set_found(std::move(found)); }
int ControlBus::poll_fd() const { return core_->poll_fd(); }
std::uint16_t ControlBus::port() const { return core_->port(); }
void ControlBus::set_membership(std::shared_ptr<const Membership> members) {
  core_->set_membership(std::move(members));
}

Status ControlBus::Core::send(const std::string& node, ByteView payload) {
  if (payload.size() > plane_.max_message_bytes) return Error{EMSGSIZE, node};
  const std::lock_guard lock(shared_.mutex);
  if (!shared_.members->active(node))
    return denied(node + (shared_.members->find(node) ? ": revoked" : ": not a member"));
  bus::Queue& queue = shared_.outgoing[node];
  if (!plane_.has_room(queue.items.size(), queue.bytes, payload.size()))
    return Error{ENOBUFS, node};
  queue.items.push_back({Bytes(payload.begin(), payload.end()), Clock::now()});
  queue.bytes += payload.size();
  wake_.raise();
  return {};
}

std::optional<BusMessage> ControlBus::Core::receive() {
  const std::lock_guard lock(shared_.mutex);
  if (shared_.incoming.empty()) return std::nullopt;
  BusMessage message = std::move(shared_.incoming.front());
  shared_.incoming.pop_front();
  const auto waiting = shared_.waiting.find(message.from);
  waiting->second.bytes -= message.payload.size();
  if (--waiting->second.messages == 0) shared_.waiting.erase(waiting);
  if (shared_.incoming.empty()) ready_.clear();
  return message;
}

void ControlBus::Core::set_membership(std::shared_ptr<const Membership> members) {
  const std::lock_guard lock(shared_.mutex);
  shared_.revision += 1;
  for (const std::string& node : no_longer_trusted(*shared_.members, *members)) {
    shared_.distrusted[node] = shared_.revision;
    shared_.outgoing.erase(node);
    shared_.waiting.erase(node);
    std::erase_if(shared_.incoming,
                  [&](const BusMessage& message) { return message.from == node; });
  }
  if (shared_.incoming.empty()) ready_.clear();
  shared_.members = std::move(members);
  wake_.raise();
}

ControlBus::Core::~Core() {
  if (!thread_.joinable()) return;
  {
    const std::lock_guard lock(shared_.mutex);
    shared_.stop = true;
    wake_.raise();
  }
  thread_.join();
}

void ControlBus::Core::start() {
  context_.set(zmq::ctxopt::max_sockets,
               static_cast<int>(kMaxMembers * bus::Sender::kMostAttempts) + 16);
  zap_ = zmq::socket_t(context_, zmq::socket_type::rep);
  zap_.set(zmq::sockopt::linger, 0);
  zap_.bind(kZapEndpoint);
  open_router();
  // Signals are the program's own threads' matter.
  const sigset_t all = all_signals_but_faults();
  sigset_t before;
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  thread_ = std::thread([this] { run(); });
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

void ControlBus::Core::run() {
  for (;;) {
    try {
      while (step()) {
      }
      break;
    } catch (const std::exception& e) {
      // For want of descriptors or memory: go on with what there is.
      log_error("{}: {}", plane_.name, e.what());
      std::this_thread::sleep_for(kQueueTick);
    }
  }
  sender_.close_all();
  router_.close();
  zap_.close();
}

/// Waits for something to do and does it; false when the bus is to stop.
bool ControlBus::Core::step() {
  apply_distrust();
  const bool waiting = sender_.send_queued();
  {
    const std::lock_guard lock(shared_.mutex);
    if (shared_.stop) return false;
  }
  std::vector<zmq::pollitem_t> items = {
      {nullptr, wake_.fd(), ZMQ_POLLIN, 0},
      {zap_.handle(), 0, ZMQ_POLLIN, 0},
      {router_.handle(), 0, ZMQ_POLLIN, 0},
  };
  const std::size_t own = items.size();
  sender_.add_poll_items(items);
  zmq::poll(items, waiting ? kQueueTick : milliseconds(-1));

  if (items[0].revents) wake_.clear();
  if (items[1].revents) answer_zap();
  if (items[2].revents) take_incoming();
  sender_.on_polled(std::span(items).subspan(own));
  return true;
}

void ControlBus::Core::open_router() {
  router_ = zmq::socket_t();  // closes the one before and all its connections
  zmq::socket_t router(context_, zmq::socket_type::router);
  plane_.set_common(router);
  router.set(zmq::sockopt::linger, 0);
  router.set(zmq::sockopt::curve_server, true);
  router.set(zmq::sockopt::curve_secretkey, bus::zmq_view(keys_.secret()));
  router.set(zmq::sockopt::zap_domain, kZapDomain);
  OwnedFd copy(::fcntl(listener_.get(), F_DUPFD_CLOEXEC, 0));
  if (!copy) throw zmq::error_t();
  router.set(zmq::sockopt::use_fd, copy.get());
  // The name is ignored, the socket is ours. From here ZeroMQ closes the copy.
  router.bind("tcp://127.0.0.1:*");
  copy.release();
  router_ = std::move(router);
}

/// Closes the connections of nodes that are trusted no more.
void ControlBus::Core::apply_distrust() {
  std::map<std::string, std::uint64_t> distrusted;
  {
    const std::lock_guard lock(shared_.mutex);
    distrusted = shared_.distrusted;
  }
  if (distrusted.empty()) return;
  for (const auto& [node, revision] : distrusted) sender_.disconnect(node);
  if (router_) take_incoming();  // what the others have sent is not lost
  open_router();                 // ZeroMQ cannot close one incoming connection: all are made anew
  const std::lock_guard lock(shared_.mutex);
  std::erase_if(shared_.distrusted, [&](const auto& entry) {
    const auto seen = distrusted.find(entry.first);
    return seen != distrusted.end() && seen->second == entry.second;
  });
}

/// One request of RFC 27: version, request id, domain, address, routing id, mechanism, key.
void ControlBus::Core::answer_zap() {
  std::vector<std::string> frames;
  zmq::message_t frame;
  do {
    if (!zap_.recv(frame, zmq::recv_flags::dontwait)) return;
    frames.push_back(frame.to_string());
  } while (frame.more());

  std::string name;
  std::string stranger = frames.size() > 3 ? frames[3] : "somebody";
  std::string_view why = "its key is not on the membership list";
  CurvePublicKey key{};
  if (frames.size() == 7 && frames[0] == "1.0" && frames[2] == kZapDomain && frames[5] == "CURVE" &&
      frames[6].size() == key.size()) {
    std::memcpy(key.data(), frames[6].data(), key.size());
    const std::lock_guard lock(shared_.mutex);
    if (const Member* member = (*shared_.members.*plane_.by_key)(key)) name = member->name;
    if (name.empty()) stranger = stranger_at(stranger, *shared_.members);
    if (shared_.members->members().empty()) why = "this node has not loaded a membership list yet";
  }
  if (name.empty())
    log_warn_about(kStrangers, "{}: refused a connection from {}: {}", plane_.name, stranger, why);
  const std::string answer[] = {"1.0",
                                frames.size() > 1 ? frames[1] : "",
                                name.empty() ? "400" : "200",
                                name.empty() ? "not a member" : "OK",
                                name,
                                ""};
  for (const std::string& part : answer)
    zap_.send(zmq::buffer(part),
              &part == &answer[5] ? zmq::send_flags::none : zmq::send_flags::sndmore);
}

void ControlBus::Core::take_incoming() {
  for (std::size_t i = 0; i < kMostTakenAtOnce; ++i) {
    zmq::message_t first;
    if (!router_.recv(first, zmq::recv_flags::dontwait)) return;
    if (!first.more()) continue;
    // A message of ours is the routing id and one frame; of another form, nothing is taken.
    zmq::message_t payload, surplus;
    (void)router_.recv(payload, zmq::recv_flags::dontwait);
    const bool well_formed = !payload.more();
    for (bool more = payload.more(); more; more = surplus.more())
      if (!router_.recv(surplus, zmq::recv_flags::dontwait)) break;
    if (well_formed) take_one(payload);
  }
}

void ControlBus::Core::take_one(zmq::message_t& message) {
  const char* from = zmq_msg_gets(message.handle(), "User-Id");  // by our ZAP answer only
  if (from == nullptr || message.size() > plane_.max_message_bytes) return;
  const auto* data = static_cast<const std::byte*>(message.data());
  BusMessage taken{from, Bytes(data, data + message.size())};
  const std::lock_guard lock(shared_.mutex);
  if (!shared_.members->active(taken.from) || shared_.distrusted.count(taken.from)) return;
  if (const char* ip = zmq_msg_gets(message.handle(), "Peer-Address"))
    sender_.heard_from(taken.from, taken.address = ip);
  bus::Waiting& waiting = shared_.waiting[taken.from];
  if (!plane_.has_room(waiting.messages, waiting.bytes, taken.payload.size())) {
    if (!waiting.said)
      log_warn_about(taken.from, "{}: {}: too many messages, dropping some", plane_.name,
                     taken.from);
    waiting.said = true;
    return;
  }
  waiting.messages += 1;
  waiting.bytes += taken.payload.size();
  shared_.incoming.push_back(std::move(taken));
  if (shared_.incoming.size() == 1) ready_.raise();
}

}  // namespace drover

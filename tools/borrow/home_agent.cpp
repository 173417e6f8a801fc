#include "tools/borrow/home_agent.h"

#include <list>

#include "common/local/client.h"
#include "common/local/messages.h"
#include "common/local/states.h"
#include "common/local/usable_cpus.h"
#include "common/log.h"
#include "tools/borrow/bootstrap.h"
#include "tools/borrow/home_cluster.h"
#include "tools/borrow/login.h"
#include "tools/borrow/obstacles.h"
#include "tools/borrow/personal_node.h"
#include "tools/borrow/program_pack.h"

namespace drover::borrow {
namespace {

using std::chrono::milliseconds;
using HostState = Login::Host::State;

wire::News news_of(wire::News::Kind kind, const std::string& text = "") {
  wire::News news;
  news.set_kind(kind);
  news.set_text(text);
  return news;
}

/// Nothing if the daemon does not answer at once: relays wait meanwhile.
std::optional<local::Reply> ask_daemon(const std::string& run_dir, const char* daemon,
                                       const local::Request& request) {
  constexpr milliseconds kPatience{500};
  auto client = LocalClient::connect_to_read(run_dir, daemon);
  const auto replies = client ? client->ask(request, kPatience) : client.error();
  if (!replies) return std::nullopt;
  local::Reply all;
  for (const local::Reply& reply : *replies) all.MergeFrom(reply);
  return all;
}

class HomeAgent {
 public:
  /// For home's loadd to hear of a host whose daemons run.
  static constexpr std::chrono::seconds kHeardWithin{15};
  /// For hosts to end, once they have no guests.
  static constexpr std::chrono::seconds kHostsEndWithin{5};

  HomeAgent(EventLoop& loop, bool is_lasting) : loop_(loop), is_lasting_(is_lasting) {}

  Status run(LocalSocket starter) {
    DROVER_CHECK(add_client(std::move(starter)));
    const Status started = start();
    tell(kStarter, started ? news_of(wire::News::OPEN, node_->slot().config())
                           : news_of(wire::News::BROKEN, started.error().message()));
    const Status ran = started ? loop_.run() : started;
    // A client learns of the end by its socket, which is closed last.
    logins_.clear();
    listening_.reset();
    listener_.reset();
    node_.reset();
    return ran;
  }

 private:
  static constexpr std::uint64_t kStarter = 1;

  struct Client {
    LocalSocket socket;
    EventLoop::Hold watch{};
    std::optional<std::set<std::string>> releases{};  // nodes whose end it waits for
  };
  struct ClientLogin {
    std::uint64_t client;
    std::unique_ptr<Login> login;
  };

  Status start() {
    DROVER_CHECK(check_node());
    DROVER_TRY(settings_, NodeSettings::read(""));
    DROVER_TRY(cluster_, HomeCluster::create());
    const PersonalNode::Handlers handlers{
        .routes = {.carry = std::bind_front(&HomeAgent::carry, this),
                   .settled = [this] { publish_soon(); }},
        .started = std::bind_front(&HomeAgent::take_start, this),
        .signaled = [this] { stop(); },
        .stopped = [this] { release_hosts(); }};
    DROVER_TRY(node_, PersonalNode::open(loop_, 0, handlers));
    const ClaimedSlot& slot = node_->slot();
    DROVER_TRY(const std::string name, cluster_->admit(node_->key_line(), PersonalNode::machine()));
    DROVER_CHECK(node_->configure(name, settings_));
    DROVER_CHECK(replace_file(slot.routes_dir() + "/" + name, kLoopback));
    DROVER_CHECK(replace_file(slot.job_file(), variable("SLURM_JOB_ID")));
    if (is_lasting_) DROVER_CHECK(replace_file(slot.lasting_file(), ""));
    DROVER_TRY(LocalListener listener, LocalListener::open(slot.socket()));
    DROVER_TRY(listening_,
               loop_.watch(listener_.emplace(std::move(listener)).fd(), EPOLLIN, [this](auto) {
                 if (auto client = listener_->accept(kNoWait))
                   static_cast<void>(add_client(*std::move(client)));
               }));
    return publish();
  }

  void take_start(const Status& started) {
    if (started) return look_soon();
    tell(kStarter, news_of(wire::News::BROKEN, started.error().message()));
    stop();
  }

  // Only this user can enter the directory of the socket.
  Status add_client(LocalSocket socket) {
    const std::uint64_t id = ++last_client_;
    DROVER_TRY(auto watch, loop_.watch(socket.fd(), EPOLLIN, [this, id](auto) { hear(id); }));
    clients_.emplace(id, Client{std::move(socket), std::move(watch)});
    if (is_ready_) tell(id, news_of(wire::News::READY));
    return {};
  }

  void tell(std::uint64_t client, const wire::News& news) {
    if (const auto found = clients_.find(client); found != clients_.end())
      static_cast<void>(found->second.socket.send(encode_message(news)));
  }

  void hear(std::uint64_t id) {
    auto packet = clients_.at(id).socket.receive(kNoWait, 2);
    if (!packet || !*packet) return drop_client(id);
    const auto order = decode_message<wire::Order>((*packet)->data, "order");
    if (!order) return drop_client(id);
    Status taken;
    if (order->has_login()) taken = add_login(id, order->login(), std::move((*packet)->fds));
    if (order->has_release()) taken = release(id, order->release());
    if (!taken) tell(id, news_of(wire::News::BROKEN, taken.error().message()));
  }

  void drop_client(std::uint64_t id) {
    clients_.erase(id);
    for (const auto& [client, login] : logins_)
      if (client == id && !login->is_settled()) login->release();
    if (id == kStarter && !is_lasting_) stop();
    look_soon();
  }

  Status add_login(std::uint64_t client, const wire::Login& order, std::vector<OwnedFd> fds) {
    if (is_stopping_) return refusal("the cluster is being released");
    if (fds.size() != 2) return malformed("a login without its streams");
    const Login::Home home{
        .script = bootstrap_script(pack_name(program_directory()),
                                   node_->key_line().addresses.front().data_port),
        .lease = settings_.lease(),
        .pack = std::bind_front(&HomeAgent::pack, this),
        .admit = std::bind_front(&HomeAgent::admit, this),
        .departed = [this](const std::string& node) { cluster_->note_departure(node); },
        .connect = std::bind_front(&PersonalNode::connect, node_.get()),
        .tell = std::bind_front(&HomeAgent::tell, this, client),
        .changed = [this] { look_soon(); }};
    DROVER_TRY(auto login, Login::open(loop_, order, std::move(fds[0]), std::move(fds[1]), home));
    logins_.emplace_back(client, std::move(login));
    return {};
  }

  /// It stays in memory for as long as a login is sending it.
  Result<std::shared_ptr<const std::string>> pack() {
    std::shared_ptr<const std::string> text = pack_.lock();
    if (text) return text;
    DROVER_TRY(std::string packed, pack_programs(program_directory()));
    pack_ = text = std::make_shared<const std::string>(std::move(packed));
    return text;
  }

  Result<std::string> admit(Login& login, const Frame& hello) {
    const std::string machine = hello.words.substr(0, hello.words.find(' '));
    DROVER_TRY(NodeKeyLine line, parse_node_key(hello.words.substr(machine.size())));
    if (const std::string other = cluster_->member_on(machine); !other.empty())
      return refusal("it is in the cluster already, as " + other);
    if (login.order().is_ssh()) line.name = node_name_for(login.order().label());
    DROVER_TRY(line.name, cluster_->admit(line, machine));
    has_had_host_ = true;
    node_->routes().add(line);
    for (const auto& [client, other] : logins_)
      other->send_to_all({kAllTasks, verb::kPeer, format_node_key(line)});
    login.send({hello.task, verb::kName, line.name, settings_.text_for_hosts()});
    for (const NodeKeyLine& member : cluster_->lines())
      login.send({hello.task, verb::kPeer, format_node_key(member)});
    return line.name;
  }

  void carry(OwnedFd socket, const std::string& node, unsigned offset) {
    for (const auto& [client, login] : logins_)
      if (Relay* const relay = login->relay();
          relay != nullptr && login->hosts().begin()->second.node == node)
        return relay->carry(std::move(socket), node, offset);
  }

  /// Hosts that come together get one list.
  void publish_soon() {
    constexpr milliseconds kGathering{10};
    if (publishing_.active()) return;
    publishing_ = loop_.after(kGathering, [this] {
      publishing_.reset();
      if (const Status published = node_->routes().is_settled() ? publish() : Status(); !published)
        log_error("{}", published.error().message());
    });
  }

  Status publish() {
    DROVER_TRY(const std::string list, cluster_->signed_list());
    DROVER_CHECK(node_->set_list(list));
    for (const auto& [client, login] : logins_)
      login->send_to_all({kAllTasks, verb::kList, "", list});
    return {};
  }

  Status release(std::uint64_t client, const wire::Release& order) {
    if (order.nodes().empty()) return stop(), Status();
    std::set<std::string> nodes;
    std::vector<std::pair<Login*, int>> tasks;
    for (const std::string& name : order.nodes()) {
      const std::size_t before = tasks.size();
      for (const auto& [owner, login] : logins_)
        for (const auto& [task, host] : login->hosts())
          if (host.is_present() && (host.node == name || login->order().label() == name))
            nodes.insert(host.node), tasks.emplace_back(login.get(), task);
      if (tasks.size() == before) return invalid_input(name + ": not a borrowed node");
    }
    for (const auto& [login, task] : tasks) login->send({task, verb::kEnd});
    clients_.at(client).releases = std::move(nodes);
    return {};
  }

  /// Hosts are needed until all jobs are home.
  void stop() {
    is_stopping_ = true;
    listening_.reset();
    listener_.reset();
    node_->stop();
  }

  void release_hosts() {
    for (const auto& [client, login] : logins_) login->release();
    deadline_ = loop_.after(kHostsEndWithin, [this] { loop_.stop(); });
    look_soon();
  }

  void look_soon(milliseconds delay = {}) {
    looking_ = loop_.after(delay, [this] { look(); });
  }

  /// Does all that waits for a change of the hosts.
  void look() {
    constexpr milliseconds kBetweenLooks{15}, kBetweenRevocations{1000};
    std::erase_if(logins_, [](const ClientLogin& one) { return one.login->has_ended(); });
    if (logins_.empty() && deadline_.active()) return loop_.stop();
    if (logins_.empty() && clients_.empty() && !has_had_host_) stop();
    if (is_stopping_) return;
    revoke_departed();
    answer_releases();
    if (look_for_nodes())
      look_soon(kBetweenLooks);
    else if (!cluster_->departed().empty())
      look_soon(kBetweenRevocations);
  }

  /// Whether one is still awaited.
  bool look_for_nodes() {
    local::Request request;
    request.mutable_list_nodes();
    const auto reply = ask_daemon(node_->slot().run_dir(), kLoadd, request);
    std::map<std::string, local::Node> heard;
    for (const local::Node& node : reply.value_or(local::Reply()).nodes().nodes())
      if (node_health_named(node.state()) == NodeHealth::kAlive) heard[node.node()] = node;
    if (heard.contains(node_->key_line().name) && !std::exchange(is_ready_, true))
      for (const auto& [id, client] : clients_) tell(id, news_of(wire::News::READY));
    bool is_awaited = !is_ready_;
    for (const auto& [client, login] : logins_) {
      for (auto& [task, host] : login->hosts()) {
        if (host.state != HostState::kUp) continue;
        if (const auto node = heard.find(host.node); node != heard.end())
          login->note_lent(host, offer_of(node->second), node->second.why_not());
        else if (EventLoop::Clock::now() - host.up_since > kHeardWithin)
          login->dismiss(task, "its daemons cannot be reached from here");
        is_awaited = is_awaited || host.state == HostState::kUp;
      }
    }
    return is_awaited;
  }

  std::string offer_of(const local::Node& node) {
    const long cpus = usable_cpus(node);
    return fmt::format("{} CPU{}, {} MB free{}", cpus, cpus == 1 ? "" : "s",
                       node.free_bytes() >> 20,
                       node_->routes().is_relayed(node.node()) ? ", through the login" : "");
  }

  /// migrated would not wait for a job on a node that is revoked.
  void revoke_departed() {
    if (cluster_->departed().empty()) return;
    local::Request request;
    request.mutable_list_jobs();
    const auto reply = ask_daemon(node_->slot().run_dir(), kMigrated, request);
    for (const std::string& node : std::set(cluster_->departed())) {
      if (!reply || std::ranges::contains(reply->jobs().jobs(), node, &local::Job::where)) continue;
      static_cast<void>(cluster_->revoke(node));
      node_->routes().remove(node);
      publish_soon();
    }
  }

  void answer_releases() {
    const std::vector<NodeKeyLine> present = cluster_->lines();
    const auto is_present = [&](const std::string& node) {
      return std::ranges::contains(present, node, &NodeKeyLine::name);
    };
    for (auto& [id, client] : clients_) {
      if (!client.releases || std::ranges::any_of(*client.releases, is_present)) continue;
      client.releases.reset();
      tell(id, news_of(wire::News::RELEASED));
    }
  }

  EventLoop& loop_;
  const bool is_lasting_;
  std::map<std::uint64_t, Client> clients_;
  std::uint64_t last_client_ = 0;
  NodeSettings settings_;
  std::optional<HomeCluster> cluster_;
  std::unique_ptr<PersonalNode> node_;
  std::optional<LocalListener> listener_;
  std::list<ClientLogin> logins_;
  std::weak_ptr<const std::string> pack_;
  bool is_ready_ = false, has_had_host_ = false, is_stopping_ = false;
  EventLoop::Hold listening_, publishing_, looking_, deadline_;
};

}  // namespace

Status run_home(LocalSocket starter, bool is_lasting) {
  DROVER_TRY(const auto loop, EventLoop::create());
  return HomeAgent(*loop, is_lasting).run(std::move(starter));
}

}  // namespace drover::borrow

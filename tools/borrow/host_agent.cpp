#include "tools/borrow/host_agent.h"

#include <fcntl.h>

#include "common/log.h"
#include "common/text.h"
#include "tools/borrow/frame_stream.h"
#include "tools/borrow/obstacles.h"
#include "tools/borrow/personal_node.h"
#include "tools/borrow/relay.h"

namespace drover::borrow {
namespace {

using std::chrono::seconds;

class HostAgent {
 public:
  /// Guests begin to leave so long before the allocation ends, or a quarter of its time.
  static constexpr seconds kDrainBefore{300};
  /// For guests to leave. Those that have not are recovered by their home.
  static constexpr seconds kLongestDrain{300};
  /// Without the login, only direct connections are left, if any.
  static constexpr seconds kLongestDrainAlone{30};

  explicit HostAgent(EventLoop& loop) : loop_(loop) {}

  Status run(std::uint16_t home_port, std::optional<seconds> time_left) {
    DROVER_CHECK(take_streams());
    Status ran = start(home_port);
    if (ran && time_left)
      deadline_ = loop_.after(*time_left - std::min(kDrainBefore, *time_left / 4),
                              [this] { stop("its allocation ends soon", kLongestDrain); });
    if (ran) ran = loop_.run();
    relay_.reset();
    node_.reset();
    send({task_, verb::kBye, ran ? failure_ : ran.error().message()});
    return {};
  }

 private:
  /// The daemons are not to inherit them: sshd and srun wait until they are closed.
  Status take_streams() {
    OwnedFd input(::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0));
    OwnedFd output(::fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0));
    const OwnedFd nothing(::open("/dev/null", O_RDWR | O_CLOEXEC));
    for (const int fd : {STDIN_FILENO, STDOUT_FILENO}) ::dup2(nothing.get(), fd);
    const auto ended = [this](const std::string& why) {
      relay_.reset();
      stop(why.empty() ? "the connection has ended" : why,
           why.empty() ? kLongestDrainAlone : seconds(1));
    };
    DROVER_TRY(stream_, FrameStream::open(loop_, std::move(input), std::move(output),
                                          {std::bind_front(&HostAgent::take, this), ended}));
    return {};
  }

  Status start(std::uint16_t home_port) {
    DROVER_CHECK(check_node());
    DROVER_CHECK(check_host());
    const PersonalNode::Handlers handlers{
        .routes = {.carry =
                       [this](OwnedFd socket, const std::string& node, unsigned offset) {
                         if (relay_) relay_->carry(std::move(socket), node, offset);
                       },
                   .settled = [this] { check(use_list()); }},
        .started =
            [this](const Status& started) {
              started ? send({task_, verb::kUp}) : check(started);
            },
        .signaled = [this] { stop("it has got a signal", kLongestDrain); },
        .stopped = [this] { loop_.stop(); }};
    DROVER_TRY(node_, PersonalNode::open(loop_, home_port, handlers));
    if (parse_number(variable("SLURM_STEP_NUM_TASKS")).value_or(1) == 1)
      relay_.emplace(loop_, Relay::End::kHost, std::bind_front(&HostAgent::send, this),
                     std::bind_front(&PersonalNode::connect, node_.get()));
    send({task_, verb::kHello, PersonalNode::machine() + " " + format_node_key(node_->key_line())});
    if (const std::string obstacle = obstacle_to_tasks(); !obstacle.empty())
      send({task_, verb::kNote, obstacle});
    return {};
  }

  void send(const Frame& frame) { stream_->send(frame); }

  void take(const Frame& frame) {
    if (frame.task != task_ && frame.task != kAllTasks) return;
    if (frame.verb == verb::kName) return check(take_name(frame));
    if (frame.verb == verb::kEnd) return stop("it is released", kLongestDrain);
    if (!has_name_) return;  // it is for other tasks, and will be repeated
    if (frame.verb == verb::kPeer) return check(take_peer(frame));
    if (frame.verb == verb::kList) {
      list_ = frame.bytes;
      return check(use_list());
    }
    if (relay_) relay_->take(frame);
  }

  Status take_name(const Frame& frame) {
    DROVER_TRY(NodeSettings settings, NodeSettings::read(frame.bytes));
    has_name_ = true;
    stream_->keep_alive(task_, settings.lease());
    return node_->configure(frame.words, std::move(settings));
  }

  Status take_peer(const Frame& frame) {
    DROVER_TRY(const NodeKeyLine peer, parse_node_key(frame.words));
    if (peer.name != node_->key_line().name) node_->routes().add(peer);
    return {};
  }

  Status use_list() {
    if (list_.empty() || !node_->routes().is_settled()) return {};
    return node_->set_list(std::exchange(list_, {}));
  }

  void check(const Status& status) {
    if (status) return;
    failure_ = status.error().message();
    stop(failure_, kLongestDrain);
  }

  void stop(const std::string& why, seconds patience) {
    log_info("giving the node back: {}", why);
    deadline_ = loop_.after(patience, [this] { loop_.stop(); });
    node_->stop();
  }

  EventLoop& loop_;
  const int task_ = parse_number<int>(variable("SLURM_PROCID")).value_or(0);
  std::unique_ptr<FrameStream> stream_;
  std::unique_ptr<PersonalNode> node_;
  std::optional<Relay> relay_;
  std::string list_;  // that waits for routes
  std::string failure_;
  bool has_name_ = false;
  EventLoop::Hold deadline_;
};

}  // namespace

Status run_host(std::uint16_t home_port, std::optional<seconds> time_left) {
  DROVER_TRY(const auto loop, EventLoop::create());
  return HostAgent(*loop).run(home_port, time_left);
}

std::optional<seconds> parse_time_left(std::string_view text) {
  constexpr std::array<std::int64_t, 4> kUnits{1, 60, 3600, 86400};
  const std::vector<std::string> fields = split_fields(text, "-:");
  if (fields.size() < 2 || fields.size() > kUnits.size()) return std::nullopt;
  seconds left{0};
  for (std::size_t i = 0; i < fields.size(); ++i) {
    const auto number = parse_number<std::uint16_t>(fields[fields.size() - 1 - i]);
    if (!number) return std::nullopt;
    left += seconds(*number * kUnits.at(i));
  }
  return left;
}

}  // namespace drover::borrow

#include "loadd/queue_server.h"

#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/names.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kLongestQueueWait = std::chrono::hours(24 * 365);
constexpr std::size_t kLongestQueuedCommand = 1000;
constexpr int kMostWantedNodes = 1000;
constexpr int kQueuedInOneReply = 100;
static_assert((2 * kLongestQueuedCommand + 100) * kQueuedInOneReply < kMaxPacketBytes);

/// A quarter of the descriptors is left for tools, jobs that run, and gossip.
std::size_t room_for_waiting() {
  rlimit files{};
  ::getrlimit(RLIMIT_NOFILE, &files);
  const rlimit raised{files.rlim_max, files.rlim_max};
  if (::setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  return std::min<rlim_t>(QueueServer::kMostWaiting, files.rlim_cur / 4 * 3);
}

}  // namespace

QueueServer::QueueServer(EventLoop& loop, StartQueue queue, Balancer& balancer, Nodes nodes)
    : loop_(&loop),
      queue_(std::move(queue)),
      balancer_(&balancer),
      nodes_(std::move(nodes)),
      most_waiting_(room_for_waiting()) {}

void QueueServer::enqueue(const PeerCredentials& who, const local::Enqueue& request,
                          LocalServer::Answer answer) {
  caller_gone(who.pid);
  if (const Status taken = check(who, request); !taken) return answer(taken.error());
  if (running_.contains(who.pid)) release(who.pid);  // it must not wait for its own place
  const std::chrono::milliseconds waited(
      std::min<std::uint64_t>(request.waited_ms(), kLongestQueueWait.count()));
  queue_.add({who.pid,
              who.uid,
              {request.memory_bytes(),
               {request.only_nodes().begin(), request.only_nodes().end()},
               cpu_level_numbered(request.cpu_level()),
               who.uid,
               request.cpus()},
              request.command().substr(0, kLongestQueuedCommand),
              EventLoop::Clock::now() - waited,
              request.priority()});
  waiting_[who.pid] = std::move(answer);
  start_soon();
}

Status QueueServer::check(const PeerCredentials& who, const local::Enqueue& request) const {
  if (who.pid <= 0) return refusal("runs outside this node's pid namespace");
  if (request.only_nodes_size() > kMostWantedNodes)
    return invalid_input("too many nodes specified");
  for (const std::string& node : request.only_nodes())
    if (!valid_name(node)) return invalid_input("invalid node name");
  const std::size_t own = queue_.waiting_of(who.uid);
  if (own >= std::min(kMostWaitingOfOneUser, most_waiting_ / 3 * 2))
    return refusal(fmt::format(
        "the queue is full: {} of your jobs are waiting; mosrun -q -S accepts any number", own));
  if (queue_.size() >= most_waiting_)
    return refusal(fmt::format("the queue is full: {} jobs are waiting", queue_.size()));
  return {};
}

void QueueServer::caller_gone(pid_t pid) {
  queue_.remove(pid);
  // It may have been another connection than the one that waits.
  if (const auto waiting = waiting_.extract(pid))
    waiting.mapped()(refusal("left the queue through another connection"));
}

void QueueServer::start_soon() {
  if (start_.active() || waiting_.empty()) return;
  start_ = loop_->after(std::chrono::nanoseconds::zero(), [this] {
    start_.reset();
    start();
  });
}

void QueueServer::start() {
  const std::vector<KnownNode> nodes = nodes_();
  if (nodes.empty()) return;
  for (const auto& [pid, node] : queue_.start(EventLoop::Clock::now(), nodes, *balancer_)) {
    // Without a watch, the place is free when the next list of jobs no longer has the process.
    if (const Status watched = watch(pid); !watched && watched.error().code == ESRCH)
      release(pid);
    else if (!watched)
      queue_.ended(pid);
    LocalServer::Replies replies(1);
    replies.back().mutable_chosen()->set_node(node);
    if (const auto waiting = waiting_.extract(pid)) waiting.mapped()(std::move(replies));
  }
}

Status QueueServer::watch(pid_t pid) {
  Running running;
  DROVER_TRY(running.pidfd, Pidfd::open(pid));
  DROVER_TRY(running.watch, loop_->watch(running.pidfd.get(), EPOLLIN,
                                         [this, pid](std::uint32_t) { release(pid); }));
  running_.emplace(pid, std::move(running));
  return {};
}

void QueueServer::release(pid_t pid) {
  running_.erase(pid);
  queue_.ended(pid);
  balancer_->job_ended(EventLoop::Clock::now(), pid);
  start_soon();
}

LocalServer::Replies QueueServer::list(const PeerCredentials& who) const {
  LocalServer::Replies replies(1);
  replies.back().mutable_queue();
  local::Queue all = queue_.list(EventLoop::Clock::now());
  for (local::Queued& entry : *all.mutable_entries()) {
    if (who.uid != 0 && who.uid != entry.uid())
      entry.set_command(entry.command().substr(0, entry.command().find(' ')));
    if (replies.back().queue().entries_size() == kQueuedInOneReply) replies.emplace_back();
    *replies.back().mutable_queue()->add_entries() = std::move(entry);
  }
  return replies;
}

}  // namespace drover

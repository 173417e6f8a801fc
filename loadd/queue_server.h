// The processes behind the queue of `mosrun -q`: those that wait for their answer, and those that
// hold a place until they end.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "common/event_loop.h"
#include "common/local/server.h"
#include "common/process/pidfd.h"
#include "loadd/placement/balancer.h"
#include "loadd/placement/queue.h"

namespace drover {

class QueueServer {
 public:
  /// The nodes to choose from; none while nothing can be started.
  using Nodes = std::function<std::vector<KnownNode>()>;

  /// So many may wait. Each has a connection, so they are fewer where this process may not open so
  /// many files: it raises its limit as far as it may.
  static constexpr std::size_t kMostWaiting = 20'000;
  static constexpr std::size_t kMostWaitingOfOneUser = 10'000;

  /// The loop and the balancer outlive this.
  QueueServer(EventLoop& loop, StartQueue queue, Balancer& balancer, Nodes nodes);

  /// Answers when the caller may start. A second request of a process replaces its first.
  void enqueue(const PeerCredentials& who, const local::Enqueue& request,
               LocalServer::Answer answer);
  /// A connection of the process has closed: it gives up its turn, but not a place that it has.
  void caller_gone(pid_t pid);
  /// There may be new room. Calls within one turn of the loop count as one.
  void start_soon();

  /// Arguments are only for their own user, and root.
  LocalServer::Replies list(const PeerCredentials& who) const;
  const StartQueue& queue() const { return queue_; }

 private:
  struct Running {
    Pidfd pidfd;
    EventLoop::Hold watch;  // before the pidfd goes
  };

  Status check(const PeerCredentials& who, const local::Enqueue& request) const;
  void start();
  Status watch(pid_t pid);
  void release(pid_t pid);

  EventLoop* loop_;
  StartQueue queue_;
  Balancer* balancer_;
  Nodes nodes_;
  std::size_t most_waiting_;
  std::map<pid_t, LocalServer::Answer> waiting_;
  std::map<pid_t, Running> running_;
  EventLoop::Hold start_;
};

}  // namespace drover

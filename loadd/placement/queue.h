// The queue of `mosrun -q`: jobs that wait until a node has room for them. Pure.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/local/local.pb.h"
#include "loadd/node_vector.h"
#include "loadd/placement/balancer.h"

namespace drover {

/// The jobs of this node's users that wait, and whose turn it is. Users of all nodes take turns:
/// the one with the fewest queued jobs running is next, whichever node he is on. Priority orders
/// only the jobs of one user. A node is kept for the first job that needs more than is free, or
/// smaller ones would take each place as it comes free.
class StartQueue {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  struct Entry {
    pid_t pid = 0;
    uid_t uid = 0;
    WantedPlace wanted;
    std::string command;
    TimePoint since;  ///< before now, if it has waited for an earlier loadd
    std::uint32_t priority = 0;
  };
  /// The process may start now, on this node.
  struct Start {
    pid_t pid = 0;
    std::string node;
  };

  explicit StartQueue(std::string home, std::uint64_t seed);

  /// A process that waits already loses its earlier place.
  void add(Entry entry);
  /// The process has gone, or does not want to wait any more.
  void remove(pid_t pid);

  /// Those that may start now; they leave the queue and count as running until `ended`. To be
  /// called whenever there may be new room, or a new entry. It costs as much as there are users and
  /// starts, however many wait.
  std::vector<Start> start(TimePoint now, const std::vector<KnownNode>& nodes, Balancer& balancer);
  void ended(pid_t pid);

  /// For this node's vector: `waiting` and `least_running`, of those who would take any room.
  std::uint32_t waiting_users() const;
  std::uint32_t least_running() const;

  std::size_t size() const { return entries_.size(); }
  std::size_t waiting_of(uid_t uid) const;
  std::chrono::milliseconds longest_wait(TimePoint now) const;
  /// In the order in which they would start now.
  local::Queue list(TimePoint now) const;

 private:
  struct Turn {
    std::int64_t urgency;  ///< the priority, negated
    TimePoint since;
    pid_t pid;

    static Turn of(const Entry& entry) {
      return {-std::int64_t{entry.priority}, entry.since, entry.pid};
    }
    auto operator<=>(const Turn&) const = default;
  };
  struct User {
    std::set<Turn> waiting;
    std::size_t unparticular = 0;  ///< of these, those that would take any room
    std::uint32_t running = 0;
  };

  bool our_turn(TimePoint now, const std::vector<KnownNode>& nodes, std::uint32_t running);
  /// Calls `visit` for one after the other, until it returns false.
  void in_turn(const std::function<bool(const Entry&)>& visit) const;
  void drop_if_idle(uid_t uid);

  std::string home_;
  std::map<pid_t, Entry> entries_;
  std::map<pid_t, std::string> obstacles_;  ///< of those that were tried last
  std::map<uid_t, User> users_;
  std::map<pid_t, uid_t> started_;
  std::optional<TimePoint> yielding_since_;  ///< room that another node's user is to have
  TimePoint unwanted_until_{};               ///< these users have not taken it
  std::mt19937_64 random_;
};

}  // namespace drover

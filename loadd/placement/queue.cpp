#include "loadd/placement/queue.h"

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

namespace drover {

namespace {

/// Room that others with fewer running jobs have left for so long is not wanted by them.
constexpr std::chrono::seconds kMostPatience{10};
/// Nor is what comes free in the time after that.
constexpr std::chrono::seconds kUnwanted{60};

/// Jobs with special wants that are looked at in vain before the rest is left for the next time.
constexpr int kMostTried = 50;

/// Others do not leave room for what may never be able to use it.
bool takes_any_room(const StartQueue::Entry& entry) {
  return entry.wanted.memory_bytes == 0 && entry.wanted.cpus <= 1 &&
         entry.wanted.only_nodes.empty() && !entry.wanted.level;
}

std::chrono::milliseconds waited(StartQueue::TimePoint since, StartQueue::TimePoint now) {
  return std::chrono::duration_cast<std::chrono::milliseconds>(now - std::min(since, now));
}

}  // namespace

StartQueue::StartQueue(std::string home, std::uint64_t seed)
    : home_(std::move(home)), random_(seed) {}

void StartQueue::add(Entry entry) {
  const pid_t pid = entry.pid;
  remove(pid);
  User& user = users_[entry.uid];
  entry.wanted.pid = pid;
  user.waiting.insert(Turn::of(entry));
  if (takes_any_room(entry)) ++user.unparticular;
  entries_.emplace(pid, std::move(entry));
}

void StartQueue::remove(pid_t pid) {
  const auto removed = entries_.extract(pid);
  if (!removed) return;
  const Entry& entry = removed.mapped();
  User& user = users_.at(entry.uid);
  user.waiting.erase(Turn::of(entry));
  if (takes_any_room(entry)) --user.unparticular;
  drop_if_idle(entry.uid);
}

std::vector<StartQueue::Start> StartQueue::start(TimePoint now, const std::vector<KnownNode>& nodes,
                                                 Balancer& balancer) {
  std::vector<Start> starts;
  bool yields = false;
  int without_room = 0;
  std::string kept;
  bool keeps_cpus = false;
  obstacles_.clear();
  in_turn([&](const Entry& next) {
    WantedPlace wanted = next.wanted;
    if (keeps_cpus || wanted.memory_bytes > 0) wanted.not_on = kept;
    const auto node = balancer.free_node(now, nodes, wanted);
    if (!node) obstacles_[next.pid] = node.error().message();
    if (!node && kept.empty() && (wanted.cpus > 1 || wanted.memory_bytes > 0)) {
      kept = balancer.node_to_keep(nodes, wanted);
      keeps_cpus = wanted.cpus > 1;
    }
    // What has no special wants and finds no room speaks for the others.
    const bool speaks_for_all = takes_any_room(next) && !balancer.avoids_nodes_for(next.uid);
    if (!node) return !speaks_for_all && ++without_room < kMostTried;
    User& user = users_.at(next.uid);
    yields = !our_turn(now, nodes, user.running);
    if (yields) {
      obstacles_[next.pid] = "it is the turn of a user on another node";
      return false;
    }
    balancer.reserve(now, *node, next.wanted, next.pid);
    starts.push_back({next.pid, *node});
    if (started_.emplace(next.pid, next.uid).second) ++user.running;
    return true;
  });
  if (!yields) yielding_since_.reset();
  for (const Start& start : starts) remove(start.pid);
  return starts;
}

void StartQueue::ended(pid_t pid) {
  const auto started = started_.extract(pid);
  if (!started) return;
  --users_.at(started.mapped()).running;
  drop_if_idle(started.mapped());
}

void StartQueue::drop_if_idle(uid_t uid) {
  if (const User& user = users_.at(uid); user.waiting.empty() && user.running == 0)
    users_.erase(uid);
}

/// Whether it is not for another node's user to start the next job.
bool StartQueue::our_turn(TimePoint now, const std::vector<KnownNode>& nodes,
                          std::uint32_t running) {
  std::uint32_t equals = 0;  // users elsewhere who have as few
  bool others_first = false;
  for (const KnownNode& known : nodes) {
    const NodeVector& vector = known.vector;
    if (vector.node == home_ || known.health != NodeHealth::kAlive || vector.waiting == 0) continue;
    if (vector.least_running < running) others_first = true;
    if (vector.least_running == running) ++equals;
  }
  if (others_first && now >= unwanted_until_) {
    if (!yielding_since_) yielding_since_ = now;
    if (now - *yielding_since_ < kMostPatience) return false;
    unwanted_until_ = now + kUnwanted;
  }
  // As many homes as want the same room: one of them takes it, on average.
  return std::uniform_int_distribution<std::uint32_t>(0, equals)(random_) == 0;
}

std::uint32_t StartQueue::waiting_users() const {
  return static_cast<std::uint32_t>(
      std::ranges::count_if(users_, [](const auto& user) { return user.second.unparticular > 0; }));
}

std::uint32_t StartQueue::least_running() const {
  std::optional<std::uint32_t> least;
  for (const auto& [uid, user] : users_)
    if (user.unparticular > 0) least = std::min(least.value_or(user.running), user.running);
  return least.value_or(0);
}

std::size_t StartQueue::waiting_of(uid_t uid) const {
  const auto user = users_.find(uid);
  return user == users_.end() ? 0 : user->second.waiting.size();
}

std::chrono::milliseconds StartQueue::longest_wait(TimePoint now) const {
  TimePoint first = now;
  for (const auto& [pid, entry] : entries_) first = std::min(first, entry.since);
  return waited(first, now);
}

local::Queue StartQueue::list(TimePoint now) const {
  local::Queue queue;
  in_turn([&](const Entry& entry) {
    local::Queued& out = *queue.add_entries();
    out.set_pid(entry.pid);
    out.set_uid(entry.uid);
    out.set_command(entry.command);
    out.set_waited_ms(static_cast<std::uint64_t>(waited(entry.since, now).count()));
    out.set_position(static_cast<std::uint32_t>(queue.entries_size()));
    out.set_priority(entry.priority);
    const auto obstacle = obstacles_.find(entry.pid);
    out.set_why(obstacle != obstacles_.end() ? obstacle->second : "it waits for its turn");
    return true;
  });
  return queue;
}

/// Who has the fewest running is next, then who has waited longest; each start counts for the next.
void StartQueue::in_turn(const std::function<bool(const Entry&)>& visit) const {
  std::set<std::tuple<std::uint32_t, TimePoint, Turn, uid_t>> turns;
  for (const auto& [uid, user] : users_)
    if (const auto first = user.waiting.begin(); first != user.waiting.end())
      turns.emplace(user.running, first->since, *first, uid);
  while (!turns.empty()) {
    const auto [running, since, first, uid] = *turns.begin();
    turns.erase(turns.begin());
    if (!visit(entries_.at(first.pid))) return;
    const auto& waiting = users_.at(uid).waiting;
    if (const auto next = waiting.upper_bound(first); next != waiting.end())
      turns.emplace(running + 1, next->since, *next, uid);
  }
}

}  // namespace drover

#include "loadd/placement/load_view.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "common/placement/program_records.h"
#include "loadd/placement/reported_places.h"
#include "loadd/placement/siblings.h"

namespace drover {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// A vector's loads are means over the second before it was made, and the moment at which a job
/// came or went is known to a part of a second.
constexpr milliseconds kBlur{1300};

/// A job that is first seen away so many seconds after a move was sent there by its user (mosrun
/// -r).
constexpr Seconds kJustMoved{3};

/// For so long after a job has come, its CPU time tells less than whether it can run.
constexpr seconds kNewcomer{2};

/// A job's count of threads changes after so many periods, which its CPU time is measured over.
constexpr int kDoubts = 3;

/// Home uses one CPU to serve the tasks that keep so many busy (measured with builds).
constexpr double kCpusServedByOne = 25;
/// A node counts the tasks of a user as a guest until their channel has been idle for so long.
constexpr seconds kChannelLife{10};

/// As many vectors are remembered as a job's CPU time is measured over, about. Each tells of the
/// second before it was made.
constexpr std::size_t kShares = 4;
constexpr milliseconds kShareSpan{1000};

/// A job that calls home more often waits for the answers, so its CPU time tells nothing.
constexpr PerCpuSecond kManyCalls{500};

}  // namespace

void LoadView::update(TimePoint now, const std::vector<KnownNode>& nodes,
                      const std::vector<JobFigures>& jobs) {
  // What a thread got is known first: it tells what the jobs wanted.
  for (const KnownNode& known : nodes) take_share(now, known);
  take_jobs(now, jobs);
  count_siblings_alike(now, jobs);
  take_serving(jobs);
  check_promises(now, jobs);
  update(now, nodes);
}

void LoadView::glance(TimePoint now, const std::vector<KnownNode>& nodes,
                      const std::vector<JobFigures>& jobs) {
  take_jobs(now, jobs);
  update(now, nodes);
}

void LoadView::update(TimePoint now, const std::vector<KnownNode>& nodes) {
  reservations_.expire(now);
  std::vector<const KnownNode*> fresh;
  for (const KnownNode& known : nodes) {
    const NodeVector& vector = known.vector;
    Node& node = nodes_[vector.node];
    if (node.known && vector.sequence == node.sequence && vector.incarnation == node.incarnation)
      continue;
    node.made = now - known.age;
    node.memory.take(node.made, static_cast<double>(vector.load.free_bytes));
    node.sequence = vector.sequence;
    node.incarnation = vector.incarnation;
    fresh.push_back(&known);
  }
  auto ours = ours_in_vectors(fresh);
  for (const KnownNode* known : fresh)
    take_threads(known->vector, ours[known->vector.node], nodes_[known->vector.node]);
  if (nodes_.size() <= 2 * nodes.size() + 16) return;
  std::erase_if(nodes_, [&](const auto& entry) {
    return std::ranges::none_of(
        nodes, [&](const KnownNode& known) { return known.vector.node == entry.first; });
  });
}

/// What a thread of ours got of a CPU in the second before the vector was made.
void LoadView::take_share(TimePoint now, const KnownNode& known) {
  std::deque<Share>& shares = nodes_[known.vector.node].shares;
  if (!shares.empty() && shares.back().sequence == known.vector.sequence) return;
  const auto [owner, guests] = reported_threads(known.vector.load);
  Place place = reported_place(known, home_);
  place.owner = owner;
  apply_guest_cpus(known.vector, place);
  double of_cpu = time_share(place, place.home ? owner : guests);
  // A container or VM may have far less than its CPUs. Its busy jobs would then seem to sleep.
  const double used = known.vector.load.owner_cpus;
  const bool falls_short = used > 0 && used < Delivery::kKept * of_cpu * owner;
  if (falls_short) of_cpu = used / owner;
  shares.push_back({now - known.age, known.vector.sequence, of_cpu, falls_short});
  while (shares.size() > kShares) shares.pop_front();
}

// A job stands still while it moves, and the move itself is work at both ends.
std::unordered_map<std::string, LoadView::Ours> LoadView::ours_in_vectors(
    const std::vector<const KnownNode*>& fresh) {
  std::unordered_map<std::string, Ours> all;
  if (fresh.empty()) return all;
  const auto share_of_span = [](auto time) {
    return std::clamp(std::chrono::duration<double>(time) / kShareSpan, 0.0, 1.0);
  };
  for (const auto& [pid, job] : jobs_) {
    Ours& ours = all[job.where];
    ours.most += std::max({job.demand.threads, job.measured, job.most_threads});
    // The first calls of a stay, and the copies for its protection, keep its deputy busy.
    if (job.is_new_away) all[home_].most += 1;
    ours.bodies += job.is_task || job.arrived > nodes_[job.where].made ? 0 : 1;
    if (!orders_.contains(pid))
      ours.least += job.demand.threads * share_of_span(nodes_[job.where].made - job.arrived);
  }
  for (const auto& [pid, order] : orders_) {
    all[order.from].most += 1;
    all[order.target].most += std::max(1.0, order.demand.threads);
  }
  for (const KnownNode* known : fresh) {
    Node& node = nodes_[known->vector.node];
    Ours& ours = all[known->vector.node];
    std::erase_if(node.past, [&](const PastLoad& past) { return past.until + kBlur < node.made; });
    for (const PastLoad& past : node.past)
      ours.most +=
          past.threads * share_of_span(std::min(past.until, node.made) -
                                       std::max(past.from - kShareSpan, node.made - kBlur));
    ours.most +=
        static_cast<double>(reservations_.on(known->vector.node).size()) + node.unlisted_tasks;
    if (node.last_task && node.made < *node.last_task + kChannelLife) ours.bodies += 1;
  }
  return all;
}

void LoadView::take_threads(const NodeVector& vector, const Ours& ours, Node& node) const {
  const auto [owner, guests] = reported_threads(vector.load);
  const bool twice = std::exchange(node.known, true);
  if (vector.node == home_) {
    // What serves waits for a CPU like any thread, so it shows as more load than it uses.
    const double serving = serving_now_ / (node.shares.empty() ? 1 : node.shares.back().of_cpu);
    node.owner.take(owner - ours.most - serving, owner - ours.least - serving, twice);
    node.guests.take(guests, guests, twice);
    return;
  }
  node.owner.take(owner, owner, twice);
  // Guests of other homes count at once, or homes that saw them late would crowd there.
  if (vector.guests > ours.bodies)
    node.guests.take(guests - ours.most, guests - ours.least, /*twice=*/false);
  else
    node.guests = {};
}

// This depends on the placement, so it is followed slowly. But it ends with its cause.
void LoadView::take_serving(const std::vector<JobFigures>& jobs) {
  double waiting = 0;
  serving_now_ = 0;
  for (const JobFigures& job : jobs) {
    serving_now_ += job.served;
    const std::deque<Share>& shares = nodes_[job.where].shares;
    if (job.is_task && job.where != home_ && !shares.empty())
      serving_now_ += shares.back().of_cpu / kCpusServedByOne;
    if (job.where == home_ && jobs_.at(job.pid).demand.threads == 0) waiting += job.cpus;
  }
  const double latest = serving_now_ + waiting;
  serving_ = latest > 0 ? serving_ + kLatestWeight * (latest - serving_) : 0;
}

void LoadView::take_jobs(TimePoint now, const std::vector<JobFigures>& jobs) {
  std::unordered_map<pid_t, Known> latest;
  latest.reserve(jobs.size());
  for (auto& [name, node] : nodes_) node.own = node.unlisted_tasks = 0;
  const std::vector<double> measured = measure(now, jobs);
  for (const JobFigures& job : jobs) {
    const auto before = jobs_.find(job.pid);
    const bool fresh = before == jobs_.end();
    Known known = fresh ? Known{job.where, {.threads = 0}, now} : std::move(before->second);
    const auto bytes = static_cast<double>(job.memory);
    const bool has_come = fresh || known.where != job.where;
    // A line whose task has been discarded is about to be moved to the same node.
    const bool may_be_discarded = known.is_task && (!job.is_task || job.pid == job.root_pid);
    if (may_be_discarded && job.best && job.at_home && known.where != home_)
      reserve(now, known.where, job.pid);
    const Reservations::Claim claim = reservations_.claim(now, job, has_come);
    // It is held at home until its place is prepared, or until the discard is complete.
    if (claim == Reservations::Claim::kAwaited && job.is_task)
      reserve(now, std::string(*reservations_.node_of(job.pid)), job.pid);
    const bool was_reserved = claim == Reservations::Claim::kTaken;
    if (has_come || was_reserved) {
      // Not by our order, which would have been counted when it ended.
      if (!fresh) left(now, known);
      if (!fresh) note_memory(now, job.where, bytes);
      // Whoever asks for the best node is sent there by us, and jobs come home by themselves.
      const bool just_moved = job.since_move && *job.since_move < kJustMoved;
      known.by_user = (!fresh || just_moved) && !was_reserved && job.where != home_;
      if (was_reserved) {
        // It was sent there to compute. If that did not count at first, its load would be taken for
        // that of others, and it for one too many.
        known.demand.threads = std::max(known.demand.threads, 1.0);
      }
      known.where = job.where;
      known.arrived = now;
      known.busy = known.demand.threads;
    }
    known.demand.memory =
        job.waits_for_memory ? std::max(bytes, static_cast<double>(job.room)) : bytes;
    known.demand.calls = job.calls;
    known.demand.file_calls = job.file_calls;
    known.demand.file_bytes = job.file_bytes;
    if (job.span > 0) known.demand.served = job.served;
    if (job.span > 0) known.measured = measured[static_cast<std::size_t>(&job - jobs.data())];
    known.demand.reserved = job.reserved;
    known.is_placed = job.best && !job.never_automatic;
    known.job = job.job;
    known.is_task = job.is_task;
    if (job.is_task) nodes_[job.where].last_task = now;
    estimate(now, job, known);
    known.is_new_away = job.where != home_ && !job.is_task && is_settling(now, job, known);
    // Threads that work in bursts queue up, so there are more of them than their CPU time tells.
    const double in_bursts = is_settling(now, job, known) ? job.threads : 2 * known.measured;
    const bool has_several = job.threads > 1 && known.demand.threads > 0 && !job.is_task;
    known.most_threads = has_several ? std::min<double>(job.threads, in_bursts) : 0;
    if (job.where == home_) known.busy = std::max(known.busy, known.demand.threads);
    known.counted = claim != Reservations::Claim::kAwaited;
    if (known.counted) nodes_[place_of(job)].own += known.demand.threads;
    latest.emplace(job.pid, std::move(known));
  }
  for (const auto& [pid, known] : jobs_)
    if (!latest.contains(pid)) {
      left(now, known);
      orders_.erase(pid);
      if (known.is_task) reservations_.cancel(pid);
    }
  jobs_ = std::move(latest);
  take_reservations(now, jobs);
}

void LoadView::take_reservations(TimePoint now, const std::vector<JobFigures>& jobs) {
  std::vector<JobReservations::Process> processes;
  for (const JobFigures& job : jobs) {
    if (job.reserved.is_empty()) continue;
    const Known& known = jobs_.at(job.pid);
    const std::string* const awaited_on = reservations_.node_of(job.pid);
    const std::string& node = awaited_on != nullptr ? *awaited_on : place_of(job);
    const Resources used{awaited_on != nullptr ? 1 : known.demand.threads,
                         node == job.where ? static_cast<double>(job.memory) : 0};
    processes.push_back({job.root_pid, job.reserved, node, used, job.is_task,
                         now - known.arrived < JobReservations::kGrace});
  }
  job_reservations_.update(now, processes,
                           [this](const std::string& node) { return nodes_[node].made; });
}

std::unordered_map<std::string, double> LoadView::threads_of_placed_jobs() const {
  std::unordered_map<std::string, double> threads;
  for (const auto& [pid, job] : jobs_) {
    const auto order = orders_.find(pid);
    if (job.is_placed && job.counted)
      threads[order != orders_.end() ? order->second.target : job.where] += job.demand.threads;
  }
  for (const auto& [name, node] : nodes_)
    threads[name] += static_cast<double>(reservations_.on(name).size());
  return threads;
}

// If the jobs at home get too little as well, it is not the others' fault: nodes that are
// containers of one machine do not see what it does besides.
void LoadView::check_promises(TimePoint now, const std::vector<JobFigures>& jobs) {
  std::unordered_map<std::string, Delivery> deliveries;
  for (const JobFigures& job : jobs) {
    const Known& known = jobs_.at(job.pid);
    if (job.span > 0 && !is_settling(now, job, known) && known.busy > 0 && job.cpus >= kAwake &&
        job.calls <= kManyCalls)
      deliveries[job.where].add(threads_of(now, job) / known.busy, job.cpus);
  }
  const bool all_are_slow = deliveries[home_].falls_short() ||
                            std::ranges::any_of(nodes_[home_].shares, &Share::falls_short);
  const double passed = std::chrono::duration<double>(now - std::exchange(checked_, now)).count();
  for (auto& [name, node] : nodes_)
    node.promise.take(name == home_ || all_are_slow ? Delivery() : deliveries[name], passed);
}

std::vector<double> LoadView::measure(TimePoint now, const std::vector<JobFigures>& jobs) const {
  std::vector<double> all;
  for (const JobFigures& job : jobs) {
    const double threads = job.span > 0 ? threads_of(now, job) : 0;
    all.push_back(job.threads > 0 ? std::min<double>(threads, job.threads) : threads);
  }
  average_siblings(jobs, settings_.least_cpu, all);
  return all;
}

/// Counts the threads that it has at work, from the CPU time that it got where others want some as
/// well. One that is away is at work as long as it computes or calls home at all, since it may be
/// waiting for nothing but its calls.
void LoadView::estimate(TimePoint now, const JobFigures& job, Known& known) {
  double& believed = known.demand.threads;
  if (job.is_task) believed = job.at_home ? 0 : 1;  // one that idles is discarded
  if (job.waits_for_memory) {
    believed = std::max(believed, 1.0);
    return;
  }
  const double whole = std::max(1.0, std::round(known.measured));
  // The CPU time of one that has just come tells little yet.
  if (job.working && job.at_home && job.settled && now - known.arrived < kNewcomer) {
    believed =
        *job.working || known.measured >= settings_.least_cpu ? std::max(believed, whole) : 0;
    return;
  }
  if (job.span <= 0) return;
  if (nodes_[job.where].promise.shown() && known.busy > 0 && job.cpus >= kAwake) {
    believed = known.busy;  // that it gets little is the node's fault
    return;
  }
  const bool is_awake = job.cpus >= kAwake || job.calls >= kManyCalls;
  const bool is_at_work = known.measured >= settings_.least_cpu || (job.where != home_ && is_awake);
  const double latest = is_at_work ? whole : 0;
  const bool fits =
      latest > 0 && std::abs(known.measured - believed) <= ThreadCount::kStep * believed;
  known.doubts = fits || is_settling(now, job, known) ? 0 : known.doubts + 1;
  if (believed == 0 || known.doubts >= kDoubts) believed = latest;
}

/// It stands still while it moves, and the share that it gets has changed with its place.
bool LoadView::is_settling(TimePoint now, const JobFigures& job, const Known& known) const {
  return orders_.contains(job.pid) ||
         now - known.arrived < std::chrono::duration<double>(job.span + 1);
}

// Runtimes start threads to compile and to collect garbage, in bursts. Workers that have left
// before such a phase would look lighter than those at home, and draw them after them.
void LoadView::count_siblings_alike(TimePoint now, const std::vector<JobFigures>& jobs) {
  std::vector<Worker> working;
  for (const JobFigures& job : jobs)
    if (!job.is_task && demand(job).threads > 0) working.push_back({&job, demand(job).threads});
  for (const std::vector<Worker>& workers : threaded_pools(working)) {
    double sum = 0, count = 0;
    for (const auto& [job, own] : workers) {
      if (is_settling(now, *job, jobs_.at(job->pid))) continue;
      sum += own;
      ++count;
    }
    if (count == 0) continue;
    const double threads = std::round(sum / count);
    for (const auto& [job, own] : workers) {
      Known& known = jobs_.at(job->pid);
      if (known.counted) nodes_[place_of(*job)].own += threads - own;
      known.demand.threads = threads;
      if (const auto order = orders_.find(job->pid); order != orders_.end())
        order->second.demand.threads = threads;
    }
  }
}

/// The CPU time that it got, over what a thread could get there meanwhile.
double LoadView::threads_of(TimePoint now, const JobFigures& job) const {
  const auto node = nodes_.find(job.where);
  if (node == nodes_.end()) return job.cpus;
  const std::deque<Share>& shares = node->second.shares;
  double sum = 0;
  double count = 0;
  for (auto share = shares.rbegin(); share != shares.rend(); ++share) {
    // It is about the second before: most of that is to be within the span.
    if (count > 0 && now - share->when + kShareSpan / 2 >= std::chrono::duration<double>(job.span))
      break;
    sum += share->of_cpu;
    ++count;
  }
  return count == 0 ? job.cpus : job.cpus * count / sum;
}

void LoadView::left(TimePoint now, const Known& known) {
  nodes_[known.where].past.push_back({known.arrived, now, known.demand.threads});
  note_memory(now, known.where, -known.demand.memory);
}

void LoadView::note_memory(TimePoint now, const std::string& node, double bytes) {
  nodes_[node].memory.note_arrival(now, bytes);
}

void LoadView::take_tasks(const google::protobuf::Map<std::string, std::uint32_t>& tasks) {
  for (auto& [name, node] : nodes_) node.unlisted_tasks = 0;
  auto listed = this->tasks();
  for (const auto& [name, count] : tasks)
    nodes_[name].unlisted_tasks = std::max(0.0, count - listed[name]);
}

std::unordered_map<std::string, double> LoadView::tasks() const {
  std::unordered_map<std::string, double> counts;
  for (const auto& [name, node] : nodes_) counts[name] = node.unlisted_tasks;
  for (const auto& [pid, job] : jobs_)
    if (job.is_task && job.counted) counts[job.where] += job.demand.threads;
  return counts;
}

void LoadView::describe_jobs(local::Slots& slots) const {
  for (const auto& [pid, job] : jobs_) {
    if (job.is_task || !job.counted || job.demand.threads == 0) continue;
    local::Slots::Threads& threads = (*slots.mutable_jobs())[job.job];
    const auto order = orders_.find(pid);
    if ((order != orders_.end() ? order->second.target : job.where) == home_)
      threads.set_at_home(threads.at_home() + static_cast<std::uint32_t>(job.demand.threads));
    else
      threads.set_away(threads.away() + 1);
  }
}

void LoadView::started(TimePoint now, const JobFigures& job) {
  // It may have been seen between its fork and its exec, or as another program.
  if (jobs_.contains(job.pid)) forget(now, job.pid);
  Demand wanted = demand(job);
  wanted.threads = 1;
  jobs_[job.pid] = {
      .where = home_, .demand = wanted, .arrived = now, .counted = true, .busy = 1, .job = job.job};
  nodes_[home_].own += 1;
}

void LoadView::ordered(TimePoint now, const JobFigures& job, const std::string& target) {
  job_reservations_.grant(now, job.root_pid, target, job.reserved);
  const Demand wanted = demand(job);
  reservations_.cancel(job.pid);
  const auto known = jobs_.find(job.pid);
  if (known == jobs_.end() || std::exchange(known->second.counted, true))
    nodes_[place_of(job)].own -= wanted.threads;
  orders_[job.pid] = {job.where, target, wanted};
  nodes_[target].own += wanted.threads;
}

void LoadView::ended(TimePoint now, pid_t pid, bool moved) {
  const auto found = orders_.find(pid);
  if (found == orders_.end()) return;
  const Order order = std::move(found->second);
  orders_.erase(found);
  for (const std::string& node : {order.from, order.target})
    nodes_[node].past.push_back({now - kBlur, now, 1 + order.demand.threads});
  note_memory(now, order.from, moved ? -order.demand.memory : 0);
  note_memory(now, order.target, moved ? order.demand.memory : 0);
  if (const auto job = jobs_.find(pid); moved && job != jobs_.end()) {
    job->second.where = order.target;
    job->second.arrived = now;
    job->second.by_user = false;
    job->second.busy = order.demand.threads;
  }
  if (!moved) {
    nodes_[order.target].own -= order.demand.threads;
    nodes_[order.from].own += order.demand.threads;
  }
}

void LoadView::reserve(TimePoint now, const std::string& node, pid_t pid) {
  reservations_.add(node, {now, pid});
}

void LoadView::release(TimePoint now, pid_t pid) {
  job_reservations_.release(now, pid);
  forget(now, pid);
}

void LoadView::forget(TimePoint now, pid_t pid) {
  const auto job = jobs_.extract(pid);
  const auto reservation = reservations_.cancel(pid);
  // Too short to be seen at its place: it has run at home.
  if (reservation) nodes_[home_].past.push_back({reservation->when, now, 1});
  if (!job) return;
  const Known& known = job.mapped();
  const auto order = orders_.extract(pid);
  if (known.counted)
    nodes_[order ? order.mapped().target : known.where].own -= known.demand.threads;
  left(now, known);
}

void LoadView::release_ended(TimePoint now, const std::function<bool(pid_t)>& exists) {
  std::vector<pid_t> ended;
  for (const auto& [pid, known] : jobs_)
    if (known.demand.threads > 0 && !exists(pid)) ended.push_back(pid);
  for (const pid_t pid : ended) release(now, pid);
}

Demand LoadView::demand(const JobFigures& job) const {
  if (const auto known = jobs_.find(job.pid); known != jobs_.end()) return known->second.demand;
  return {0, job.calls,   static_cast<double>(job.memory), {}, job.file_calls, job.file_bytes,
          0, job.reserved};
}

double LoadView::others_at_home() const {
  const auto home = nodes_.find(home_);
  return home == nodes_.end() ? 0 : home->second.owner.threads;
}

double LoadView::others_on(const std::string& node) const {
  const auto found = nodes_.find(node);
  return found == nodes_.end() ? 0 : found->second.owner.threads + found->second.guests.threads;
}

const std::string& LoadView::place_of(const JobFigures& job) const {
  const auto order = orders_.find(job.pid);
  return order != orders_.end() ? order->second.target : job.where;
}

bool LoadView::placed_by_user(TimePoint now, const JobFigures& job, double seconds) const {
  const auto known = jobs_.find(job.pid);
  return known != jobs_.end() && known->second.by_user &&
         now - known->second.arrived < std::chrono::duration<double>(seconds);
}

std::vector<Place> LoadView::places(const std::vector<KnownNode>& nodes) const {
  std::vector<Place> places;
  places.reserve(nodes.size());
  const auto own = std::ranges::find(
      nodes, home_, [](const KnownNode& known) -> const auto& { return known.vector.node; });
  const double fastest =
      own == nodes.end() ? kMostSpeed : kMostFaster * reported_place(*own, home_).speed;
  auto reserved = job_reservations_.totals();
  for (const KnownNode& known : nodes) {
    Place place = reported_place(known, home_);
    if (const auto found = nodes_.find(place.name); found != nodes_.end()) {
      const Node& node = found->second;
      place.speed = std::min(place.speed, fastest);
      place.owner = node.owner.threads;
      limit_cpus(place, node.promise.shown().value_or(place.cpus));
      apply_guest_cpus(known.vector, place);
      place.guests = node.guests.threads;
      place.light_load = node.owner.light + node.guests.light;
      place.serving = Cpus(place.home ? serving_ : 0);
      place.free_bytes -= node.memory.coming(place.free_bytes);
      add_reservations(known.vector, node, reserved[place.name], place);
      const auto starting = reservations_.on(place.name);
      (place.home ? place.owner : place.guests) +=
          node.own + node.unlisted_tasks + static_cast<double>(starting.size());
    }
    places.push_back(std::move(place));
  }
  for (const auto& [pid, order] : orders_)
    for (Place& place : places) {
      if (place.name == order.target) place.free_bytes -= order.demand.memory;
      if (place.name == order.from) place.free_bytes += order.demand.memory;
    }
  share_hosts(nodes, places);
  return places;
}

// The vector tells of the reservations of all homes, so ours are taken out. `place` has only the
// load of others so far.
void LoadView::add_reservations(const NodeVector& vector, const Node& node,
                                const JobReservations::Totals& ours, Place& place) const {
  const Resources others = vector.reserved.beyond(ours.reserved)
                               .beyond(job_reservations_.released_since(place.name, node.made));
  place.reserved = ours.reserved;
  place.reserved += others;
  place.unused = ours.unused;
  place.unused += {std::max(0.0, others.cpus - place.owner - place.guests),
                   std::min(others.bytes, vector.unused_bytes)};
  // Pages of files count as used by a process, and as free on its node.
  place.unused.bytes =
      std::max(place.unused.bytes, place.free_bytes - (place.total_bytes - place.reserved.bytes));
}

}  // namespace drover

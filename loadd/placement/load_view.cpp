#include "loadd/placement/load_view.h"

#include <algorithm>
#include <cmath>
#include <limits>
#include <utility>

namespace drover {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// A vector's loads are means over the second before it was made, and the moment at which a job
/// came or went is known to a part of a second.
constexpr milliseconds kBlur{1300};

/// After so long even unsure vectors are better than the last sure one.
constexpr seconds kMostUnsure{5};

/// A reservation whose process has not been seen by then has been given up.
constexpr seconds kReservation{5};

/// A job that is first seen away so many seconds after a move was sent there by its user (mosrun
/// -r).
constexpr double kJustMoved = 3;

constexpr seconds kNewcomer{2};

/// So soon after its reservation a process may still be waiting for the daemons.
constexpr milliseconds kStarting{100};

/// Changes of load below this are taken for noise, and followed slowly.
constexpr double kStep = 0.5;
constexpr double kFollow = 0.3;

/// A process that uses this part of the time that a thread can get there is taken for one that
/// would always run. Between the two nothing changes.
constexpr double kBusy = 0.6;
constexpr double kTolerance = 0.4;
constexpr int kDoubts = 3;

/// A node whose memory fills up is seen as it will be after so many seconds, in which a job can
/// leave; but not with less than a quarter of what is free: programs that start grow for a moment.
constexpr double kAhead = 10;
constexpr double kMostTaken = 0.75;

/// As many vectors are remembered as a job's CPU time is measured over, about. Each tells of the
/// second before it was made.
constexpr std::size_t kShares = 4;
constexpr milliseconds kShareSpan{1000};

/// A node whose jobs get less than this part of what it promises has fewer CPUs than it says, if
/// that is seen so often in a row. What it has shown is believed, and twice as much after a while.
constexpr double kKept = 0.6;
constexpr int kBroken = 6;
constexpr double kForgivenIn = 120;
/// Who uses less sleeps, and who calls home more often waits for the answers: they tell nothing.
constexpr double kAwake = 0.02;
constexpr double kManyCalls = 500;

/// Another node's CPUs are not taken for more than so many times as fast as ours.
constexpr double kMostFaster = 4;

double within(double value, double least, double most) {
  return std::isfinite(value) ? std::clamp(value, least, most) : least;
}

void follow(double& value, double latest) {
  value += (std::abs(latest - value) > kStep ? 1 : kFollow) * (latest - value);
}

/// The loads of a vector, within reason.
struct Threads {
  double owner;
  double guests;
};
Threads threads(const Load& load) {
  const double all = within(load.runnable, 0, 1e6);
  const double guests = within(load.guests, 0, all);
  return {all - guests, guests};
}

Place machine(const KnownNode& known, const std::string& home) {
  const Load& load = known.vector.load;
  Place place;
  place.name = known.vector.node;
  place.home = place.name == home;
  place.cpus = within(load.cpus, 0.01, kMostCpus);
  place.speed = within(load.speed, 1 / kMostSpeed, kMostSpeed);
  place.slow_cpus = within(load.slow_cpus, 0, place.cpus);
  place.slow_worth = within(load.slow_worth, 0, 1);
  place.guest_share = guest_share(known.vector.guest_weight);
  if (const CpuProfile& cpu = known.vector.machine.cpu; cpu.known())
    place.level = cpu_level_of(cpu.features);
  place.steal = within(load.steal, 0, 0.95);
  place.free_bytes = static_cast<double>(load.free_bytes);
  place.total_bytes = static_cast<double>(load.total_bytes);
  place.draining = known.vector.draining;
  return place;
}

/// What the busiest virtual machine of a host sees of steal, an idle one would see with our jobs.
void share_hosts(const std::vector<KnownNode>& nodes, std::vector<Place>& places) {
  struct Host {
    double steal = 0;
    double threads = 0;
    double cpus = 0;
    int machines = 0;
  };
  std::unordered_map<std::uint64_t, Host> hosts;
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    if (nodes[i].vector.machine.physical_host == 0) continue;
    Host& host = hosts[nodes[i].vector.machine.physical_host];
    host.steal = std::max(host.steal, places[i].steal);
    host.threads += places[i].owner + places[i].guests;
    host.cpus += places[i].cpus;
    ++host.machines;
  }
  for (std::size_t i = 0; i < nodes.size(); ++i) {
    const auto host = hosts.find(nodes[i].vector.machine.physical_host);
    if (host == hosts.end() || host->second.machines < 2) continue;
    Place& place = places[i];
    place.steal = host->second.steal;
    place.neighbours = std::max(0.0, host->second.threads - place.owner - place.guests) /
                       (host->second.cpus - place.cpus);
  }
}

}  // namespace

void LoadView::update(TimePoint now, const std::vector<KnownNode>& nodes,
                      const std::vector<JobFigures>& jobs) {
  // What a thread got is known first: it tells what the jobs wanted.
  for (const KnownNode& known : nodes) take_share(now, known);
  take_jobs(now, jobs);
  check_promises(now, jobs);
  update(now, nodes);
}

void LoadView::glance(TimePoint now, const std::vector<KnownNode>& nodes,
                      const std::vector<JobFigures>& jobs) {
  take_jobs(now, jobs);
  update(now, nodes);
}

void LoadView::update(TimePoint now, const std::vector<KnownNode>& nodes) {
  for (const KnownNode& known : nodes) take_vector(now, known, nodes_[known.vector.node]);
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
  const auto [owner, guests] = threads(known.vector.load);
  Place place = machine(known, home_);
  place.owner = owner;
  const double of_cpu = time_share(place, place.home ? owner : guests);
  shares.push_back({now - known.age, known.vector.sequence, of_cpu});
  while (shares.size() > kShares) shares.pop_front();
}

void LoadView::take_vector(TimePoint now, const KnownNode& known, Node& node) const {
  const NodeVector& vector = known.vector;
  std::erase_if(node.reservations,
                [&](const Reservation& r) { return r.when + kReservation < now; });
  if (node.known && vector.sequence == node.sequence && vector.incarnation == node.incarnation)
    return;
  const TimePoint made = now - known.age;
  // Free memory is not a mean: a vector made afterwards has it all.
  while (!node.arrivals.empty() && node.arrivals.front().when <= made) node.arrivals.pop_front();

  take_memory(made, vector.load, node);
  take_threads(made, vector, node);
  node.known = true;
  node.sequence = vector.sequence;
  node.incarnation = vector.incarnation;
}

double& LoadView::beside_ours(const std::string& name, Node& node) const {
  return name == home_ ? node.owner : node.guests;
}

/// Tells our jobs from the rest.
void LoadView::take_threads(TimePoint made, const NodeVector& vector, Node& node) const {
  const bool home = vector.node == home_;
  const auto [owner, guests] = threads(vector.load);
  const bool sure = !node.known || (node.reservations.empty() && !under_way(vector.node) &&
                                    (!node.changed || *node.changed + kBlur < made));
  double& beside = beside_ours(vector.node, node);
  double& other_kind = home ? node.guests : node.owner;
  const double rest = std::max(0.0, (home ? owner : guests) - node.present - past_load(made, node));
  const double said = home ? guests : owner;
  if (!node.known) {
    beside = node.rest = rest;
    other_kind = said;
  }
  // Daemons at work for a moment, as when a guest arrives or one of ours leaves, are no owner who
  // has come back: what is more than before counts when it has been said twice.
  const auto lasting = [](double latest, double before, double believed) {
    return std::min(latest, std::max(before, believed));
  };
  follow(other_kind, lasting(said, std::exchange(node.said, said), other_kind));
  node.least_rest = std::min(node.least_rest, rest);
  if (sure || node.sure + kMostUnsure < made) {
    // Elsewhere it is guests and no daemons, and homes that saw them late would crowd there.
    const double at_home = sure ? lasting(rest, node.rest, beside) : node.least_rest;
    follow(beside, home ? at_home : rest);
    node.sure = made;
    node.least_rest = std::numeric_limits<double>::infinity();
  }
  // At the end of a build jobs come and go, and its linker is not to leave for load that is over.
  if (home) beside = std::min(beside, rest + unseen_at_home(made));
  node.rest = rest;
}

/// Threads of our jobs that count as present, but have not run for all the time of a vector.
double LoadView::unseen_at_home(TimePoint made) const {
  double threads = 0;
  for (const auto& [pid, job] : jobs_) {
    if (job.where != home_) continue;
    const double there = std::chrono::duration<double>(made - job.arrived) / kShareSpan;
    threads += job.demand.threads * (orders_.contains(pid) ? 1 : 1 - std::clamp(there, 0.0, 1.0));
  }
  return threads;
}

/// The threads that jobs which have ended since contribute to a vector.
double LoadView::past_load(TimePoint made, Node& node) {
  while (!node.past.empty() && node.past.front().until + kBlur < made) node.past.pop_front();
  double threads = 0;
  for (const PastLoad& past : node.past) {
    const auto overlap = std::min(past.until, made) - std::max(past.from, made - kBlur);
    threads += past.threads * std::clamp(std::chrono::duration<double>(overlap).count(), 0.0, 1.0);
  }
  return threads;
}

/// Whether one of ours is on its way from or to there: that is work, too, and soon over.
bool LoadView::under_way(const std::string& node) const {
  return std::ranges::any_of(orders_, [&](const auto& entry) {
    return entry.second.from == node || entry.second.target == node;
  });
}

void LoadView::take_memory(TimePoint made, const Load& load, Node& node) {
  const auto free = static_cast<double>(load.free_bytes);
  const double span = std::chrono::duration<double>(made - node.made).count();
  if (node.known && span > 0) node.filling += kFollow * ((node.free - free) / span - node.filling);
  node.free = free;
  node.made = made;
}

void LoadView::take_jobs(TimePoint now, const std::vector<JobFigures>& jobs) {
  std::unordered_map<pid_t, Known> latest;
  latest.reserve(jobs.size());
  reserved_.clear();  // of those that have expired
  for (auto& [name, node] : nodes_) {
    node.own = node.present = 0;
    for (const Reservation& reservation : node.reservations)
      if (reservation.pid != 0) reserved_[reservation.pid] = name;
  }
  for (const JobFigures& job : jobs) {
    const auto before = jobs_.find(job.pid);
    const bool fresh = before == jobs_.end();
    Known known = fresh ? Known{job.where, {0, 0, 0}, now} : std::move(before->second);
    const auto bytes = static_cast<double>(job.memory);
    const bool has_come = fresh || known.where != job.where;
    const Claim claim = claim_reservation(now, job, has_come);
    if (has_come || claim.taken) {
      // Not by our order, which would have been counted when it ended.
      if (!fresh) changed(now, known.where, -known.demand.memory);
      changed(now, job.where, fresh ? 0 : bytes);
      // Whoever asks for the best node is sent there by us, and jobs come home by themselves.
      const bool just_moved = job.since_move && *job.since_move < kJustMoved;
      known.by_user = (!fresh || just_moved) && !claim.taken && job.where != home_;
      if (claim.taken) {
        // It was sent there to compute. If that did not count at first, its load would be taken for
        // that of others, and it for one too many.
        known.demand.threads = std::max(known.demand.threads, 1.0);
      }
      known.where = job.where;
      known.arrived = now;
      known.busy = known.demand.threads;
    }
    known.demand.memory = bytes;
    known.demand.calls = job.calls;
    known.demand.file_calls = job.file_calls;
    known.demand.file_bytes = job.file_bytes;
    if (job.span > 0) known.demand.served = job.where == home_ ? 0 : job.calls * job.cpus;
    estimate(now, job, known);
    // Of one that has just come its CPU time tells little yet.
    if (job.working && job.at_home && job.settled && now - known.arrived < kNewcomer)
      known.demand.threads = *job.working ? std::max(known.demand.threads, 1.0) : job.cpus;
    if (job.where == home_) known.busy = std::max(known.busy, known.demand.threads);
    known.counted = !claim.awaited;
    if (known.counted) nodes_[place_of(job)].own += known.demand.threads;
    nodes_[job.where].present += known.demand.threads;
    latest.emplace(job.pid, std::move(known));
  }
  for (const auto& [pid, known] : jobs_)
    if (!latest.contains(pid)) {
      changed(now, known.where, -known.demand.memory);
      orders_.erase(pid);
    }
  jobs_ = std::move(latest);
}

/// A job's own reservation ends when it is at work there, or has had another move or a failed one.
/// One without a pid ends when any job has come to its node.
LoadView::Claim LoadView::claim_reservation(TimePoint now, const JobFigures& job, bool has_come) {
  const auto own = reserved_.find(job.pid);
  const bool named = own != reserved_.end();
  if (!named && !has_come) return {};
  auto& reservations = nodes_[named ? own->second : job.where].reservations;
  const auto found = std::ranges::find(reservations, named ? job.pid : 0, &Reservation::pid);
  if (found == reservations.end()) return {};
  if (named) {
    const bool there = own->second == job.where && now - found->when >= kStarting;
    if (!there && !job.since_move) return {.awaited = true};
    reserved_.erase(own);
  }
  reservations.erase(found);
  return {.taken = true};
}

std::optional<LoadView::Reservation> LoadView::cancel_reservation(pid_t pid) {
  const auto own = reserved_.extract(pid);
  if (!own) return std::nullopt;
  auto& reservations = nodes_[own.mapped()].reservations;
  const auto found = std::ranges::find(reservations, pid, &Reservation::pid);
  if (found == reservations.end()) return std::nullopt;
  const Reservation cancelled = *found;
  reservations.erase(found);
  return cancelled;
}

/// Finds the nodes that have said that they are free, and where none of the jobs that came for that
/// gets its CPU time. One alone may have changed its ways. If those at home get none either, it is
/// not the others' fault: nodes that are containers of one machine do not see what it does besides.
void LoadView::check_promises(TimePoint now, const std::vector<JobFigures>& jobs) {
  struct Found {
    int jobs = 0;
    double best = 0;
    double cpus = 0;
  };
  std::unordered_map<std::string, Found> found;
  for (const JobFigures& job : jobs) {
    const Known& known = jobs_.at(job.pid);
    const bool settled =
        job.span > 0 && now - known.arrived >= std::chrono::duration<double>(job.span + 1);
    if (!settled || orders_.contains(job.pid) || known.busy < kBusy || job.cpus < kAwake ||
        job.calls > kManyCalls)
      continue;
    Found& there = found[job.where];
    ++there.jobs;
    there.best = std::max(there.best, threads_of(now, job) / known.busy);
    there.cpus += job.cpus;
  }
  const auto at_home = found.find(home_);
  const bool all_are_slow = at_home != found.end() && at_home->second.best < kKept;
  const double passed = std::chrono::duration<double>(now - std::exchange(checked_, now)).count();
  for (auto& [name, node] : nodes_) {
    if (node.shown && (*node.shown *= std::exp2(passed / kForgivenIn)) > kMostCpus)
      node.shown.reset();
    const auto there = found.find(name);
    const bool broken = name != home_ && !all_are_slow && there != found.end() &&
                        there->second.jobs > 1 && there->second.best < kKept;
    node.broken = broken ? node.broken + 1 : 0;
    if (node.broken >= kBroken) node.shown = there->second.cpus;
  }
}

/// How many threads it has that would always run, from the CPU time that it got where others want
/// some as well.
void LoadView::estimate(TimePoint now, const JobFigures& job, Known& known) {
  if (job.is_task) known.demand.threads = job.at_home ? 0 : 1;  // one that idles is discarded
  if (job.span <= 0) return;
  double& believed = known.demand.threads;
  if (nodes_[job.where].shown && known.busy >= kBusy && job.cpus >= kAwake) {
    believed = known.busy;  // that it gets little is the node's fault
    return;
  }
  double threads = threads_of(now, job);
  if (job.threads > 0) threads = std::min<double>(threads, job.threads);
  // It stands still while it moves: that it got less CPU time than before tells nothing.
  const bool stood_still =
      orders_.contains(job.pid) || (job.since_move && *job.since_move < job.span + 1);
  if (stood_still && threads < believed) return;
  const bool settling = now - known.arrived < std::chrono::duration<double>(job.span + 1);
  const bool fits = std::abs(threads - believed) <= kTolerance * std::max(1.0, believed);
  if (believed >= kBusy && (fits || settling || ++known.doubts < kDoubts)) {
    if (fits) known.doubts = 0;
    return;
  }
  known.doubts = 0;
  const double latest = threads < kBusy ? threads : std::max(1.0, std::round(threads));
  if (std::abs(latest - believed) > kStep) changed(now, job.where, 0);
  if (!settling) {
    // What all want together is known from the vectors, once this one is in them: what it does not
    // want, others do.
    double& beside = beside_ours(job.where, nodes_[job.where]);
    beside = std::max(0.0, beside + believed - latest);
  }
  believed = latest;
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

void LoadView::changed(TimePoint now, const std::string& name, double bytes) {
  Node& node = nodes_[name];
  node.changed = now;
  if (bytes != 0) node.arrivals.push_back({now, bytes});
}

void LoadView::started(TimePoint now, const JobFigures& job) {
  // It may have been seen between its fork and its exec, or as another program.
  if (jobs_.contains(job.pid)) release(now, job.pid);
  Demand wanted = demand(job);
  wanted.threads = 1;
  jobs_[job.pid] = {.where = home_, .demand = wanted, .arrived = now, .counted = true, .busy = 1};
  nodes_[home_].own += 1;
  nodes_[home_].present += 1;
  changed(now, home_, 0);
}

void LoadView::ordered(TimePoint now, const JobFigures& job, const std::string& target) {
  const Demand wanted = demand(job);
  cancel_reservation(job.pid);
  const auto known = jobs_.find(job.pid);
  if (known == jobs_.end() || std::exchange(known->second.counted, true))
    nodes_[place_of(job)].own -= wanted.threads;
  orders_[job.pid] = {job.where, target, wanted};
  nodes_[target].own += wanted.threads;
  changed(now, job.where, 0);
  changed(now, target, 0);
}

void LoadView::ended(TimePoint now, pid_t pid, bool moved) {
  const auto found = orders_.find(pid);
  if (found == orders_.end()) return;
  const Order order = std::move(found->second);
  orders_.erase(found);
  changed(now, order.from, moved ? -order.demand.memory : 0);
  changed(now, order.target, moved ? order.demand.memory : 0);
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

void LoadView::reserve(TimePoint now, const std::string& node, std::uint64_t memory, pid_t pid) {
  nodes_[node].reservations.push_back({now, static_cast<double>(memory), pid});
  if (pid != 0) reserved_[pid] = node;
  changed(now, node, 0);
}

void LoadView::release(TimePoint now, pid_t pid) {
  const auto job = jobs_.extract(pid);
  const auto reservation = cancel_reservation(pid);
  // Too short to be seen at its place: it has run at home.
  if (reservation) nodes_[home_].past.push_back({reservation->when, now, 1});
  if (!job) return;
  const Known& known = job.mapped();
  const auto order = orders_.extract(pid);
  if (known.counted)
    nodes_[order ? order.mapped().target : known.where].own -= known.demand.threads;
  Node& node = nodes_[known.where];
  node.present = std::max(0.0, node.present - known.demand.threads);
  if (!reservation) node.past.push_back({known.arrived, now, known.demand.threads});
  changed(now, known.where, -known.demand.memory);
}

void LoadView::release_ended(TimePoint now, const std::function<bool(pid_t)>& exists) {
  std::vector<pid_t> ended;
  for (const auto& [pid, known] : jobs_)
    if (known.demand.threads > 0 && !exists(pid)) ended.push_back(pid);
  for (const pid_t pid : ended) release(now, pid);
}

Demand LoadView::demand(const JobFigures& job) const {
  if (const auto known = jobs_.find(job.pid); known != jobs_.end()) return known->second.demand;
  return {0, job.calls, static_cast<double>(job.memory), 0, job.file_calls, job.file_bytes};
}

double LoadView::others_at_home() const {
  const auto home = nodes_.find(home_);
  return home == nodes_.end() ? 0 : home->second.owner;
}

double LoadView::threads_away() const {
  double threads = 0;
  for (const auto& [name, node] : nodes_)
    if (name != home_) threads += node.own;
  return threads;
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
  const double fastest = own == nodes.end() ? kMostSpeed : kMostFaster * machine(*own, home_).speed;
  for (const KnownNode& known : nodes) {
    Place place = machine(known, home_);
    if (const auto found = nodes_.find(place.name); found != nodes_.end()) {
      const Node& node = found->second;
      place.speed = std::min(place.speed, fastest);
      const double unproven = node.shown ? std::max(0.0, place.cpus - node.owner - *node.shown) : 0;
      place.cpus -= unproven;
      place.slow_cpus = std::max(0.0, place.slow_cpus - unproven);
      place.owner = node.owner;
      place.guests = node.guests;
      (place.home ? place.owner : place.guests) +=
          node.own + static_cast<double>(node.reservations.size());
      place.free_bytes -=
          std::clamp(node.filling * kAhead, 0.0, kMostTaken * std::max(0.0, place.free_bytes));
      for (const Arrival& arrival : node.arrivals) place.free_bytes -= arrival.bytes;
      for (const Reservation& reservation : node.reservations)
        place.free_bytes -= reservation.bytes;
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

}  // namespace drover

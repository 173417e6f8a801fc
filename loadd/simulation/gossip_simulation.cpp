#include "loadd/simulation/gossip_simulation.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>

#include "common/text.h"
#include "loadd/simulation/gossip_cluster.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

constexpr double kNoLimit = 1e9;

milliseconds from_seconds(double seconds) {
  return milliseconds(static_cast<std::int64_t>(seconds * 1000));
}
double to_seconds(milliseconds time) { return static_cast<double>(time.count()) / 1000; }

/// One run: it breaks things as it was told to, and watches what the nodes make of it.
class Run {
 public:
  explicit Run(const SimulationSettings& settings)
      : settings_(settings),
        random_(settings.seed + 1),
        cluster_(settings.nodes, settings.gossip,
                 {milliseconds(std::max<std::int64_t>(1, std::lround(settings.latency_ms))),
                  settings.loss},
                 settings.seed) {}

  nlohmann::json run() {
    cluster_.start_all();
    const milliseconds end = from_seconds(settings_.seconds);
    while (cluster_.now() < end) {
      cluster_.run_until(std::min(end, cluster_.now() + milliseconds(1000)));
      second_ += 1;
      watch_deaths();
      if (second_ > kSettling) {
        if (second_ % kBetweenChecks == 0) count_false_deaths();
        disturb();
      } else if (second_ == kSettling) {
        cluster_.take_traffic();
      }
    }
    return report();
  }

 private:
  // Events begin once the nodes know each other, and deaths early enough to be noticed.
  static constexpr std::int64_t kSettling = 20;
  static constexpr std::int64_t kBetweenPauses = 20;
  static constexpr std::int64_t kBetweenDeaths = 5;
  static constexpr std::int64_t kBetweenChecks = 3;
  static constexpr std::int64_t kChurnDown = 30;
  static constexpr std::int64_t kTimeToHear = 15;

  struct Death {
    std::size_t node;
    milliseconds when;
    std::optional<milliseconds> noticed_by_all;
  };

  void disturb() {
    if (settings_.pauses > 0 && second_ % kBetweenPauses == 0)
      for (std::size_t i = 0; i < cluster_.size(); ++i)
        if (chance(settings_.pauses) && cluster_.gossip(i))
          cluster_.pause(i, from_seconds(settings_.pause_seconds));
    if (second_ % kBetweenDeaths == 0 && static_cast<double>(deaths_.size()) < settings_.deaths)
      kill_for_good();
    if (settings_.partition > 0 && second_ == kSettling + 1)
      for (std::size_t i = 0; i < cluster_.size(); i += 2) cluster_.put_on_side(i, 1);
    if (second_ == kSettling + 1 + std::lround(settings_.partition))
      for (std::size_t i = 0; i < cluster_.size(); i += 2) cluster_.put_on_side(i, 0);
    if (settings_.churn > 0) churn();
  }

  void kill_for_good() {
    std::size_t node = random_() % cluster_.size();
    while (!cluster_.gossip(node)) node = (node + 1) % cluster_.size();
    cluster_.kill(node);
    deaths_.push_back({node, cluster_.now(), {}});
    gone_.insert(node);
  }

  void churn() {
    for (auto entry = returning_.begin(); entry != returning_.end() && entry->first <= second_;
         entry = returning_.erase(entry)) {
      // It is up to the others for a while to hear of its return.
      if (!cluster_.gossip(entry->second)) {
        cluster_.start(entry->second);
        returning_.emplace(second_ + kTimeToHear, entry->second);
      } else {
        gone_.erase(entry->second);
      }
    }
    for (std::size_t i = 0; i < cluster_.size(); ++i) {
      if (gone_.contains(i) || !chance(settings_.churn / 60)) continue;
      cluster_.kill(i);
      gone_.insert(i);
      returning_.emplace(second_ + kChurnDown, i);
    }
  }

  bool chance(double share) { return std::uniform_real_distribution<>()(random_) < share; }

  void watch_deaths() {
    for (Death& death : deaths_) {
      if (death.noticed_by_all) continue;
      const auto node = static_cast<MemberIndex>(death.node);
      bool all = true;
      for (std::size_t i = 0; i < cluster_.size() && all; ++i) {
        const Gossip* gossip = cluster_.gossip(i);
        all = !gossip || cluster_.paused(i) || gossip->health(node) == NodeHealth::kDead ||
              gossip->health(node) == NodeHealth::kUnknown;
      }
      if (all) death.noticed_by_all = cluster_.now() - death.when;
    }
  }

  /// Nodes that live, and are thought dead by another one on their side.
  void count_false_deaths() {
    if (settings_.partition > 0) return;
    for (std::size_t i = 0; i < cluster_.size(); ++i) {
      const Gossip* gossip = cluster_.gossip(i);
      if (!gossip) continue;
      for (std::size_t j = 0; j < cluster_.size(); ++j)
        if (!gone_.contains(j) && gossip->health(static_cast<MemberIndex>(j)) == NodeHealth::kDead)
          wrongly_dead_.insert(j);
    }
  }

  /// The mean over all pairs of nodes that live. Who has not been heard counts as old as the run.
  nlohmann::json ages() const {
    double sum = 0, pairs = 0, heard = 0, alive = 0;
    std::vector<double> sample;
    for (std::size_t i = 0; i < cluster_.size(); ++i) {
      const Gossip* gossip = cluster_.gossip(i);
      if (!gossip) continue;
      const GossipTime time = cluster_.clocks(i);
      for (MemberIndex j = 0; j < cluster_.size(); ++j) {
        if (i == j || !cluster_.gossip(j)) continue;
        const NodeTable::Known& known = gossip->table()[j];
        const double age =
            known.said ? to_seconds(time.boot - known.made) : to_seconds(cluster_.now());
        sum += age;
        pairs += 1;
        heard += known.said ? 1 : 0;
        alive += gossip->health(j) == NodeHealth::kAlive ? 1 : 0;
        if ((i * 31 + j) % 97 == 0) sample.push_back(age);
      }
    }
    std::ranges::sort(sample);
    const double expected = expected_age(settings_.nodes, settings_.gossip, settings_.seconds);
    return {{"mean_seconds", sum / pairs},
            {"expected_seconds", expected},
            {"ratio", sum / pairs / expected},
            {"median_seconds", sample.empty() ? 0 : sample[sample.size() / 2]},
            {"p99_seconds", sample.empty() ? 0 : sample[sample.size() * 99 / 100]},
            {"heard_of_share", heard / pairs},
            {"alive_share", alive / pairs}};
  }

  nlohmann::json report() {
    const GossipCluster::Traffic traffic = cluster_.take_traffic();
    const double seconds = std::max(1.0, settings_.seconds - static_cast<double>(kSettling));
    const double node_seconds = seconds * static_cast<double>(settings_.nodes);
    nlohmann::json noticed = nlohmann::json::array();
    for (const Death& death : deaths_)
      noticed.push_back(death.noticed_by_all ? nlohmann::json(to_seconds(*death.noticed_by_all))
                                             : nlohmann::json(nullptr));
    return {{"nodes", settings_.nodes},
            {"seed", settings_.seed},
            {"seconds", settings_.seconds},
            {"loss", settings_.loss},
            {"window", settings_.gossip.window},
            {"fanout", settings_.gossip.fanout},
            {"age", ages()},
            {"traffic",
             {{"messages_per_node_second", static_cast<double>(traffic.messages) / node_seconds},
              {"bytes_per_node_second", static_cast<double>(traffic.bytes) / node_seconds},
              {"most_bytes_per_second", static_cast<double>(traffic.most_bytes) / seconds}}},
            {"deaths_noticed_by_all_seconds", std::move(noticed)},
            {"wrongly_thought_dead", wrongly_dead_.size()}};
  }

  SimulationSettings settings_;
  std::mt19937_64 random_;
  GossipCluster cluster_;
  std::int64_t second_ = 0;
  std::vector<Death> deaths_;
  std::set<std::size_t> gone_;
  std::multimap<std::int64_t, std::size_t> returning_;
  std::set<std::size_t> wrongly_dead_;
};

}  // namespace

Status change_setting(SimulationSettings& s, const std::string& word) {
  const std::size_t equals = word.find('=');
  const std::string name = word.substr(0, equals);
  if (equals == std::string::npos) return invalid_input(word + ": not of the form NAME=NUMBER");
  const double value = parse_number<double>(word.substr(equals + 1)).value_or(-1);
  if (!(value >= 0) || value > kNoLimit) return invalid_input(word + ": invalid number");
  const std::map<std::string, double SimulationSettings::*> plain = {
      {"seconds", &SimulationSettings::seconds},
      {"loss", &SimulationSettings::loss},
      {"latency_ms", &SimulationSettings::latency_ms},
      {"pauses", &SimulationSettings::pauses},
      {"pause_seconds", &SimulationSettings::pause_seconds},
      {"churn", &SimulationSettings::churn},
      {"deaths", &SimulationSettings::deaths},
      {"partition", &SimulationSettings::partition}};
  if (const auto known = plain.find(name); known != plain.end())
    s.*known->second = value;
  else if (name == "seed")
    s.seed = static_cast<std::uint64_t>(value);
  else if (name == "window")
    s.gossip.window =
        std::clamp<std::size_t>(static_cast<std::size_t>(value), 1, kMaxGossipVectors / 2);
  else if (name == "fanout")
    s.gossip.fanout = std::max<std::size_t>(static_cast<std::size_t>(value), 1);
  else if (name == "period_ms")
    s.gossip.period = milliseconds(std::max<std::int64_t>(10, std::lround(value)));
  else if (name == "patience_ms")
    s.gossip.suspicion.patience = milliseconds(std::lround(value));
  else if (name == "burial_ms")
    s.gossip.suspicion.burial = milliseconds(std::lround(value));
  else
    return invalid_input(name + ": no such simulation setting");
  return {};
}

double expected_age(std::size_t nodes, const GossipSettings& settings, double seconds) {
  if (nodes < 2) return 0;
  const auto others = static_cast<double>(nodes - 1);
  const double period = to_seconds(settings.period);
  const double rate = std::min(static_cast<double>(settings.fanout), others) / period + 1 / period;
  const double window = static_cast<double>(settings.window) - 1;
  // u: the share of nodes whose vector of a given one is older than `age`.
  constexpr double kStep = 0.001;
  double u = 1, mean = 0, passed_on = 0;
  for (double age = 0; age < seconds && u > 1e-6; age += kStep) {
    if (others * (1 - u) < window) passed_on = 1 - u;
    mean += u * kStep;
    u -= rate * u * (1 / others + passed_on) * kStep;
  }
  return mean;
}

Result<nlohmann::json> simulate_gossip(const SimulationSettings& settings) {
  if (settings.nodes < 2 || settings.nodes > kMaxMembers)
    return invalid_input("simulation: needs from 2 to " + std::to_string(kMaxMembers) + " nodes");
  return Run(settings).run();
}

}  // namespace drover

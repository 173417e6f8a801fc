#include "loadd/simulation/replay.h"

#include "common/durable_file.h"
#include "common/text.h"
#include "loadd/simulation/simulation.h"

namespace drover {
namespace {

struct NamedCluster {
  std::string name;
  SimulatedCluster cluster;
  int copies = 1;  ///< of the job, which has eight workers as a rule
};

std::vector<SimulatedNode> nodes_with(const std::vector<double>& cpus) {
  std::vector<SimulatedNode> nodes;
  nodes.reserve(cpus.size());
  for (const double count : cpus) nodes.push_back({count, kCostsInLab.speed});
  return nodes;
}

/// The first three are the labs of tests/bench.
std::vector<NamedCluster> replay_clusters() {
  const std::vector<SimulatedNode> lab = nodes_with({0.4, 0.4, 0.4, 0.4});
  return {{"lab", {lab}},
          {"office", {lab, 2, 50e6 / 8}},
          {"far", {lab, 2, 10e6 / 8, 20e-3}},
          {"large", {nodes_with({8, 16, 16, 16, 16, 16, 16})}, 13}};
}

/// Runs so many jobs of the trace at once. An error if they do not end, as when a piece waits for
/// more pieces than there are.
Result<nlohmann::json> replay_once(Simulation& simulation,
                                   const std::shared_ptr<const Trace>& trace, int copies) {
  constexpr double kIdleBefore = 3, kMostSeconds = 20'000;
  const SimulationRecord before = simulation.record();
  const double start = simulation.now() + kIdleBefore;
  for (int i = 0; i < copies; ++i) simulation.submit(trace, {.start = start});
  if (!simulation.run(start + kMostSeconds)) return refusal("the trace does not end");
  return nlohmann::json{{"seconds", simulation.now() - start},
                        {"moves", simulation.record().moves.size() - before.moves.size()},
                        {"tasks", simulation.record().tasks - before.tasks}};
}

Result<nlohmann::json> replay_on(const NamedCluster& named,
                                 const std::shared_ptr<const Trace>& trace,
                                 const PlacementSettings& settings, std::uint64_t seed) {
  double all_cpus = 0;
  for (const SimulatedNode& node : named.cluster.nodes) all_cpus += node.cpus;
  nlohmann::json figures;
  for (const auto& [name, cpus] : {std::pair("alone_s", named.cluster.nodes.front().cpus),
                                   std::pair("one_node_s", all_cpus)}) {
    Simulation one_node({nodes_with({cpus})}, settings, seed);
    DROVER_TRY(const auto outcome, replay_once(one_node, trace, named.copies));
    figures[name] = outcome.at("seconds");
  }
  Simulation simulation(named.cluster, settings, seed);
  for (const char* run : {"cold", "warm"}) {
    DROVER_TRY(figures[run], replay_once(simulation, trace, named.copies));
  }
  return figures;
}

}  // namespace

Result<nlohmann::json> replay_trace(const std::string& path, const std::vector<std::string>& words,
                                    std::uint64_t seed) {
  PlacementSettings settings;
  std::vector<NamedCluster> clusters = replay_clusters();
  for (const std::string& word : words) {
    const std::vector<std::string> parts = split_fields(word, "=");
    const auto value = parse_number<double>(parts.back());
    if (parts.size() == 2 && parts[0] == "cluster")
      std::erase_if(clusters, [&](const NamedCluster& one) { return one.name != parts[1]; });
    else if (parts.size() == 2 && value)
      DROVER_CHECK(tune(settings, parts[0], *value));
    else
      return invalid_input(word + ": not NAME=NUMBER");
    if (clusters.empty()) return invalid_input(parts[1] + ": no such cluster");
  }
  DROVER_TRY(const std::string text, read_small_file(path, Trace::kMostBytes));
  auto parsed = Trace::parse(text);
  if (!parsed) return parsed.error().within(path);
  const auto trace = std::make_shared<const Trace>(*std::move(parsed));
  nlohmann::json results;
  for (const NamedCluster& named : clusters) {
    DROVER_TRY(results[named.name], replay_on(named, trace, settings, seed));
  }
  return results;
}

}  // namespace drover

#include "loadd/simulation/replay.h"

#include <numeric>

#include "common/durable_file.h"
#include "common/text.h"
#include "loadd/simulation/replayed_home.h"

namespace drover {
namespace {

struct NamedCluster {
  std::string name;
  ReplayCluster cluster;
  int copies = 1;  ///< of the job, which has eight workers as a rule
};

/// The first three are the labs of tests/bench.
std::vector<NamedCluster> replay_clusters() {
  const std::vector<double> lab(4, 0.4);
  return {{"lab", {lab}},
          {"office", {lab, 2, 50e6 / 8}},
          {"far", {lab, 2, 10e6 / 8, 20e-3}},
          {"large", {{8, 16, 16, 16, 16, 16, 16}}, 13}};
}

Result<nlohmann::json> replay_on(const NamedCluster& named, const Trace& trace,
                                 const PlacementSettings& settings, std::uint64_t seed) {
  const std::vector<double>& cpus = named.cluster.cpus;
  nlohmann::json figures;
  for (const auto& [name, all] : {std::pair("alone_s", cpus.front()),
                                  std::pair("one_node_s", std::reduce(cpus.begin(), cpus.end()))}) {
    DROVER_TRY(const auto outcome, ReplayedHome({{all}}, settings, seed).run(trace, named.copies));
    figures[name] = outcome.seconds;
  }
  ReplayedHome home(named.cluster, settings, seed);
  for (const char* run : {"cold", "warm"}) {
    DROVER_TRY(const auto outcome, home.run(trace, named.copies));
    figures[run] = {
        {"seconds", outcome.seconds}, {"moves", outcome.moves}, {"tasks", outcome.tasks}};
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
  const auto trace = Trace::parse(text);
  if (!trace) return trace.error().within(path);
  nlohmann::json results;
  for (const NamedCluster& named : clusters) {
    DROVER_TRY(results[named.name], replay_on(named, *trace, settings, seed));
  }
  return results;
}

}  // namespace drover

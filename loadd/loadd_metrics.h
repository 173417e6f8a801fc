// What loadd has at /metrics: its own node's load, how well it knows the others, what it decides.
// The same few numbers on every node, however many nodes there are.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "common/metrics.h"
#include "common/reason.h"
#include "loadd/node_vector.h"

namespace drover {

std::vector<MetricSpec> loadd_metrics();

/// What loadd has decided about a job.
enum class PlacementDecision {
  kMove,        ///< to another node
  kComeHome,    ///< because it is worth less away
  kMoveFailed,  ///< migrated was asked to move it, and did not
};

class LoaddMetrics {
 public:
  explicit LoaddMetrics(const std::string& node);

  /// Serves them from now on at 127.0.0.1:`port` (loadd-metrics-port), if it is not 0.
  void serve(std::uint16_t port) { server_ = serve_metrics(metrics_, port); }

  /// To be called with every new measurement of the own node.
  void load(const NodeVector& self);
  /// To be called every few seconds with what is known of the nodes; the own one does not count.
  void others(std::span<const KnownNode> nodes);
  /// Programs that wait for a node (mosrun -q), and the longest wait of them.
  void queue(std::size_t waiting, std::chrono::milliseconds longest);
  void decided(PlacementDecision decision, Reason reason);
  /// Takes the processes that stay on a crowded home now.
  void staying(const local::TellPlacement& placement);

  std::string text() const { return metrics_.text(); }

 private:
  std::string node_;
  Metrics metrics_;
  std::map<std::string, double> staying_;  // by each reason that there has ever been
  std::unique_ptr<MetricsServer> server_;
};

}  // namespace drover

#include "loadd/placement/settings.h"

#include <fmt/format.h>

#include <array>
#include <cmath>

namespace drover {

namespace {

struct Spec {
  std::string_view name;
  double PlacementSettings::*value;
  double least;
  double most;
  std::string_view help;
  bool PlacementSettings::*is_set = nullptr;
};

constexpr std::array kSpecs{
    Spec{"balance-period", &PlacementSettings::balance_period, 0.2, 60,
         "seconds between balancing decisions"},
    Spec{"hysteresis", &PlacementSettings::hysteresis, 0, 1,
         "fraction by which another node must be cheaper before a job moves"},
    Spec{"horizon", &PlacementSettings::horizon, 1, 3600,
         "seconds in which a move must pay off; grows for large jobs unless set",
         &PlacementSettings::horizon_is_set},
    Spec{"least-cpu", &PlacementSettings::least_cpu, 0.05, 1,
         "fraction of its available CPU time that a job at home must use to be moved"},
    Spec{"moves-at-once", &PlacementSettings::moves_at_once, 1, 1000,
         "maximum number of concurrent automatic moves; grows with the cluster unless set",
         &PlacementSettings::moves_at_once_is_set},
    Spec{"bandwidth", &PlacementSettings::bandwidth, 0.1, 100000,
         "rate of the links to other nodes, in MB/s; measured unless set",
         &PlacementSettings::bandwidth_is_set},
    Spec{"freeze", &PlacementSettings::freeze, 0, 60,
         "seconds that a job is paused for a move; round trips are added unless set",
         &PlacementSettings::freeze_is_set},
    Spec{"payback", &PlacementSettings::payback, 1, 100,
         "minimum gain of a move, as a multiple of its cost"},
    Spec{"call-cost", &PlacementSettings::call_cost, 0, 100,
         "milliseconds per forwarded system call; measured unless set",
         &PlacementSettings::call_cost_is_set},
    Spec{"settle", &PlacementSettings::settle, 0, 3600,
         "seconds after a move during which only a lasting imbalance moves a job again"},
    Spec{"memory-reserve", &PlacementSettings::memory_reserve, 0, 0.9,
         "fraction of a node's memory that guests leave free; below half of it, jobs leave"},
    Spec{"memory-cost", &PlacementSettings::memory_cost, 0, 10000,
         "cost of full memory, in seconds lost per CPU second"},
    Spec{"oldest-vector", &PlacementSettings::oldest_vector, 1, 600,
         "seconds after which a node's load information is considered stale"},
    Spec{"near-best", &PlacementSettings::near_best, 0, 1,
         "fraction by which a node may cost more than the best and still be chosen at random"},
    Spec{"refusal-rest", &PlacementSettings::refusal_rest, 1, 3600,
         "seconds before a refused move is retried; doubles with each refusal"},
    Spec{"queue-load", &PlacementSettings::queue_load, 0, 100,
         "maximum load at which a CPU counts as free for a queued job"},
};

}  // namespace

Status tune(PlacementSettings& settings, std::string_view name, double value) {
  for (const Spec& spec : kSpecs) {
    if (spec.name != name) continue;
    if (!std::isfinite(value) || value < spec.least || value > spec.most)
      return invalid_input(fmt::format("{}: must be from {} to {}", name, spec.least, spec.most));
    settings.*spec.value = value;
    if (spec.is_set != nullptr) settings.*spec.is_set = true;
    return {};
  }
  return invalid_input(fmt::format("{}: no such setting", name));
}

void describe(const PlacementSettings& settings, local::Settings& answer) {
  for (const Spec& spec : kSpecs) {
    local::Setting& setting = *answer.add_settings();
    setting.set_name(std::string(spec.name));
    setting.set_value(settings.*spec.value);
    setting.set_least(spec.least);
    setting.set_most(spec.most);
    setting.set_help(std::string(spec.help));
  }
}

}  // namespace drover

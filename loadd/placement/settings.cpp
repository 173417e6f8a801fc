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
         "seconds between two decisions"},
    Spec{"hysteresis", &PlacementSettings::hysteresis, 0, 1,
         "share by which another node has to cost less before a job moves"},
    Spec{"horizon", &PlacementSettings::horizon, 1, 3600,
         "seconds for which a job is expected to run on at most, however long it has run"},
    Spec{"least-cpu", &PlacementSettings::least_cpu, 0.05, 1,
         "share of the CPU time that it could have had which a job at home must use to be moved"},
    Spec{"moves-at-once", &PlacementSettings::moves_at_once, 1, 1000,
         "automatic moves of this node's jobs that are under way at the same time"},
    Spec{"bandwidth", &PlacementSettings::bandwidth, 0.1, 100000,
         "megabytes a second that a move carries; measured unless it is set",
         &PlacementSettings::bandwidth_is_set},
    Spec{"freeze", &PlacementSettings::freeze, 0, 60,
         "seconds that a job stands still for a move; measured unless it is set",
         &PlacementSettings::freeze_is_set},
    Spec{"payback", &PlacementSettings::payback, 1, 100,
         "times its own cost that a move has to gain"},
    Spec{"call-cost", &PlacementSettings::call_cost, 0, 100,
         "milliseconds that a call home takes; measured unless it is set",
         &PlacementSettings::call_cost_is_set},
    Spec{"settle", &PlacementSettings::settle, 0, 3600,
         "seconds after a move during which the next one has to gain more"},
    Spec{"memory-reserve", &PlacementSettings::memory_reserve, 0, 0.9,
         "share of a node's memory that guests leave free; with less than half of it, jobs leave"},
    Spec{"memory-cost", &PlacementSettings::memory_cost, 0, 10000,
         "what full memory costs, in seconds lost a CPU second"},
    Spec{"oldest-vector", &PlacementSettings::oldest_vector, 1, 600,
         "seconds after which what a node has said about itself is not believed any more"},
    Spec{"near-best", &PlacementSettings::near_best, 0, 1,
         "share by which nodes may cost more than the best and still be chosen, at random"},
    Spec{"refusal-rest", &PlacementSettings::refusal_rest, 1, 3600,
         "seconds before a refused move is tried again; doubled with every refusal"},
    Spec{"queue-load", &PlacementSettings::queue_load, 0, 100,
         "load that a CPU may have and still count as free for a queued job"},
};

}  // namespace

Status tune(PlacementSettings& settings, std::string_view name, double value) {
  for (const Spec& spec : kSpecs) {
    if (spec.name != name) continue;
    if (!std::isfinite(value) || value < spec.least || value > spec.most)
      return refusal(fmt::format("{}: has to be from {} to {}", name, spec.least, spec.most));
    settings.*spec.value = value;
    if (spec.is_set != nullptr) settings.*spec.is_set = true;
    return {};
  }
  return refusal(fmt::format("{}: no such setting", name));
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

// What an administrator may tune about where jobs run (`mosctl tune`), with bounds and words.
#pragma once

#include <string>
#include <string_view>

#include "common/local/local.pb.h"
#include "common/result.h"

namespace drover {

/// The settings are plain numbers, in the units that their help says (settings.cpp), so that one
/// table shows and sets them.
struct PlacementSettings {
  double balance_period = 1;
  double hysteresis = 0.15;
  double horizon = 60;
  double least_cpu = 0.4;
  double moves_at_once = 16;
  double bandwidth = 100;
  double freeze = 0.1;
  double payback = 1;
  double call_cost = 0.15;
  double settle = 10;
  double memory_reserve = 0.08;
  double memory_cost = 20;
  double oldest_vector = 30;
  double near_best = 0.1;
  double refusal_rest = 10;
  double queue_load = 0.3;
  /// By an administrator: then it holds whatever is measured.
  bool horizon_is_set = false;
  bool moves_at_once_is_set = false;
  bool bandwidth_is_set = false;
  bool freeze_is_set = false;
  bool call_cost_is_set = false;
};

/// Sets the one that `mosctl tune` calls `name`; says what is wrong with a name or a value.
Status tune(PlacementSettings& settings, std::string_view name, double value);

/// Appends all settings, with bounds and help, to the answer of `mosctl tune`.
void describe(const PlacementSettings& settings, local::Settings& answer);

}  // namespace drover

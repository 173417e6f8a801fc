// The microarchitecture levels of the x86-64 psABI (its section 3.1.1).
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "common/cpu/features.h"
#include "common/result.h"

namespace drover {

/// The numbers are sent and stored.
enum class CpuLevel : std::uint8_t { kV1 = 1, kV2, kV3, kV4 };

/// As the value of `mosrun --cpu`: the level of the home node, with nothing masked.
inline constexpr char kNativeCpu[] = "native";

/// The highest of which `features` have everything.
CpuLevel cpu_level_of(const CpuFeatures& features);
/// Those of higher levels, and those that need one of these.
CpuFeatures cpu_features_above(CpuLevel level);

/// "x86-64", "x86-64-v2" and so on, as compilers have them.
std::string cpu_level_name(CpuLevel level);
Result<CpuLevel> cpu_level_named(const std::string& name);
/// Nothing for 0, which stands for none, and for levels that do not exist.
std::optional<CpuLevel> cpu_level_numbered(std::uint32_t number);
constexpr std::uint32_t number_of(std::optional<CpuLevel> level) {
  return level ? static_cast<std::uint32_t>(*level) : 0;
}

}  // namespace drover

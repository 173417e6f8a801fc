#include "common/cpu/level.h"

namespace drover {
namespace {

struct LevelSteps {
  CpuFeatures v2{"cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3"};
  CpuFeatures v3{"avx avx2 bmi1 bmi2 f16c fma abm movbe avx_state"};
  CpuFeatures v4{"avx512f avx512bw avx512cd avx512dq avx512vl avx512_state"};
};

const LevelSteps& level_steps() {
  static const LevelSteps steps;
  return steps;
}

}  // namespace

CpuLevel cpu_level_of(const CpuFeatures& features) {
  const LevelSteps& steps = level_steps();
  if (!features.contains(steps.v2)) return CpuLevel::kV1;
  if (!features.contains(steps.v3)) return CpuLevel::kV2;
  return features.contains(steps.v4) ? CpuLevel::kV4 : CpuLevel::kV3;
}

CpuFeatures cpu_features_above(CpuLevel level) {
  CpuFeatures above;
  if (level < CpuLevel::kV4) {
    for (const char* prefix : {"avx512", "avx10", "amx", "apx"})
      above = above | CpuFeatures::with_prefix(prefix);
  }
  if (level < CpuLevel::kV3) {
    above = above | level_steps().v3 | CpuFeatures::with_prefix("avx") |
            CpuFeatures("vaes vpclmulqdq xop fma4 sha512 sm3 sm4");
  }
  return level < CpuLevel::kV2 ? above | level_steps().v2 : above;
}

std::string cpu_level_name(CpuLevel level) {
  return level == CpuLevel::kV1 ? "x86-64" : "x86-64-v" + std::to_string(number_of(level));
}

Result<CpuLevel> cpu_level_named(const std::string& name) {
  for (const CpuLevel level : {CpuLevel::kV1, CpuLevel::kV2, CpuLevel::kV3, CpuLevel::kV4})
    if (name == cpu_level_name(level)) return level;
  return invalid_input("must be native, x86-64, x86-64-v2, x86-64-v3 or x86-64-v4");
}

std::optional<CpuLevel> cpu_level_numbered(std::uint32_t number) {
  if (number < number_of(CpuLevel::kV1) || number > number_of(CpuLevel::kV4)) return std::nullopt;
  return static_cast<CpuLevel>(number);
}

}  // namespace drover

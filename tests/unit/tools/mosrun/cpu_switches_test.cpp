// That the runtimes obey them, and silently, is shown by tests/cluster/moves/test_cpu_levels.py.
#include "tools/mosrun/cpu_switches.h"

#include <gmock/gmock.h>

#include "tests/unit/common_cpus.h"

namespace drover::mosrun::cpu_switches_test {
namespace {

using ::testing::ElementsAre;
using Variables = std::map<std::string, std::string>;

MaskedCommand started(const char* home, const char* other, std::vector<std::string> command,
                      const Variables& set = {}) {
  const auto environment = [&](const char* name) {
    return set.contains(name) ? std::optional(set.at(name)) : std::nullopt;
  };
  return mask_cpu_features(common_job_cpu(cpu(home), {cpu(other)}, std::nullopt)->masked,
                           cpu(home).features, std::move(command), environment);
}

TEST(CpuSwitches, KeepEveryRuntimeOffAvx512) {
  const MaskedCommand command = started("zen4", "zen3", {"/opt/jdk/bin/java", "-jar", "a.jar"});
  const Variables& set = command.variables;
  EXPECT_EQ(set.at("GLIBC_TUNABLES"),
            "glibc.cpu.hwcaps=-AVX512F,-AVX512CD,-AVX512BW,-AVX512DQ,-AVX512VL");
  EXPECT_EQ(set.at("OPENSSL_ia32cap"), "~0x0:~0x5942d0230000");
  EXPECT_EQ(set.at("OPENBLAS_CORETYPE"), "Haswell");
  EXPECT_THAT(set.at("NPY_ENABLE_CPU_FEATURES"), ::testing::EndsWith("AVX2 X86_V3"));
  EXPECT_EQ(set.at("DOTNET_EnableAVX512F"), "0");
  EXPECT_FALSE(set.contains("GODEBUG")) << "not every Go program knows of AVX-512";
  EXPECT_THAT(command.words, ElementsAre("/opt/jdk/bin/java", "-XX:UseAVX=2", "-jar", "a.jar"));
}

TEST(CpuSwitches, OnlyThoseAreSetThatMatter) {
  EXPECT_THAT(started("zen3", "zen2", {"true"}).variables,
              ElementsAre(::testing::Key("DOTNET_EnableVAES"),
                          ::testing::Pair("OPENSSL_ia32cap", "~0x0:~0x61000000000")));
}

TEST(CpuSwitches, WhatTheUserHasSetStays) {
  const MaskedCommand command =
      started("cascade-lake", "haswell", {"java"},
              {{"GLIBC_TUNABLES", "glibc.malloc.check=1"},
               {"GODEBUG", "cpu.aes=off"},
               {"OPENBLAS_CORETYPE", "SkylakeX"},
               {"NPY_ENABLE_CPU_FEATURES", "AVX2"},
               {"JAVA_TOOL_OPTIONS", "-XX:UseAVX=3 -XX:+UseMultiplyToLenIntrinsic"}});
  EXPECT_THAT(command.variables.at("GLIBC_TUNABLES"),
              ::testing::StartsWith("glibc.malloc.check=1:glibc.cpu.hwcaps=-AVX512F"));
  for (const char* name :
       {"GODEBUG", "OPENBLAS_CORETYPE", "NPY_DISABLE_CPU_FEATURES", "PYTHONWARNINGS"})
    EXPECT_FALSE(command.variables.contains(name)) << name;
  EXPECT_THAT(command.words, ElementsAre("java"));
}

}  // namespace
}  // namespace drover::mosrun::cpu_switches_test

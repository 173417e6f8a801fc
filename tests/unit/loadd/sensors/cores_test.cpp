#include "loadd/sensors/cores.h"

#include <gmock/gmock.h>

#include "loadd/sensors/sensors.h"
#include "tests/unit/kernel_tree.h"

namespace drover::cores_test {
namespace {

class CoresTest : public ::testing::Test {
 protected:
  /// `threads`: a list of CPUs.
  void core(const std::string& threads, int megahertz = 0) {
    for (const int cpu : cpus_in_list(threads)) {
      const std::string folder = "sys/devices/system/cpu/cpu" + std::to_string(cpu);
      tree_.write(folder + "/topology/thread_siblings_list", threads + "\n");
      if (megahertz > 0)
        tree_.write(folder + "/cpufreq/cpuinfo_max_freq", std::to_string(megahertz) + "000\n");
      stat_ += "cpu" + std::to_string(cpu) + " 1 0 0 1 0 0 0 0 0 0\n";
    }
  }
  CoreKinds find(const char* allowed) const {
    return CoreKinds::find(KernelFiles(tree_.root()), cpus_in_list(allowed));
  }

  KernelTree tree_;
  std::string stat_ = "cpu  1 0 0 1 0 0 0 0 0 0\n";
};

TEST_F(CoresTest, SecondThreadsAreWorthAQuarter) {
  for (const char* threads : {"0,4", "1,5", "2,6", "3,7"}) core(threads);
  tree_.write("proc/stat", stat_);
  tree_.write("proc/1/status", "Name:\tinit\nCpus_allowed_list:\t0-7\n");
  const auto sensors = Sensors::open({tree_.root(), "", 1, ""});
  const Load load = *(*sensors)->measure(std::chrono::hours(1));
  EXPECT_EQ(load.cpus, 8);
  EXPECT_EQ(load.slow_cpus, 4);
  EXPECT_EQ(load.slow_worth, 0.25);
  EXPECT_EQ(find("4-7").worth_of_rest(0), 0) << "of each core it has one thread";
}

TEST_F(CoresTest, EfficiencyCoresAreKnownByTheirPmuOrTheirFrequency) {
  core("0-1", 5000), core("2-3", 4700), core("4", 4400), core("5", 3300);
  tree_.write("sys/devices/cpu_atom/cpus", "4\n");
  const CoreKinds kinds = find("0-9");
  EXPECT_EQ(kinds.fast.count, 2);
  EXPECT_EQ(kinds.slow.count, 2);
  EXPECT_EQ(kinds.slow.first_cpu, 4);
  EXPECT_DOUBLE_EQ(kinds.worth_of_rest(0.6), (2 * 0.25 + 2 * 0.6) / 4);
  EXPECT_EQ(find("4").fast.count, 1) << "alone they are the fast ones";
}

}  // namespace
}  // namespace drover::cores_test

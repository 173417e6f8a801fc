#include "common/machine_memory.h"

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <sys/mount.h>

#include "migrate/deputy/homecoming/waiting_image.h"
#include "migrate/migrated/guests/admission.h"
#include "tests/unit/kernel_tree.h"

namespace drover::machine_memory_test {
namespace {

/// A file server of 1000 MB, of which the kernel calls 20 available.
class MachineMemoryTest : public testing::Test {
 protected:
  MachineMemoryTest() {
    tree_.write("proc/meminfo", "MemTotal: 1024000 kB\nMemFree: 100 kB\nMemAvailable: 20480 kB\n");
  }

  /// In MB. `clean` is that of each of the four lists.
  void arc(std::uint64_t size, std::uint64_t least, std::uint64_t clean,
           std::uint64_t machine = 1000) const {
    tree_.write("proc/spl/kstat/zfs/arcstats",
                fmt::format("9 1 0x01 147 39984 1234 5678\nname  type data\nhits  4  77\n"
                            "c_min  4  {1}\nsize  4  {0}\nhdr_size  4  999\n"
                            "mru_evictable_data  4  {2}\nmru_evictable_metadata  4  {2}\n"
                            "mru_ghost_evictable_data  4  {0}\nmemory_available_bytes  3  -5\n"
                            "mfu_evictable_data  4  {2}\nmfu_evictable_metadata  4  {2}\n"
                            "memory_all_bytes  4  {3}\n",
                            size << 20, least << 20, clean << 20, machine << 20));
  }
  std::uint64_t available_mb() const { return read_machine_memory(tree_.root()).available >> 20; }

  KernelTree tree_;
};

TEST_F(MachineMemoryTest, WithoutZfsItIsWhatTheKernelSays) {
  EXPECT_EQ(read_machine_memory(tree_.root()).total, 1000 << 20);
  EXPECT_EQ(available_mb(), 20);
  tree_.write("proc/spl/kstat/zfs/arcstats", "\n\nsize 4 many\n\xff");
  EXPECT_EQ(available_mb(), 20);
}

TEST_F(MachineMemoryTest, OnlyTheCleanPartOfTheArcIsAvailable) {
  arc(800, 30, 100);
  EXPECT_EQ(available_mb(), 20 + 400);
}

TEST_F(MachineMemoryTest, TheArcKeepsItsLeastSize) {
  arc(800, 700, 190);
  EXPECT_EQ(available_mb(), 20 + 100);
  arc(600, 700, 140);
  EXPECT_EQ(available_mb(), 20);
}

TEST_F(MachineMemoryTest, NoMoreIsAvailableThanThereIs) {
  arc(1000, 0, 250);
  EXPECT_EQ(available_mb(), 1000);
}

TEST_F(MachineMemoryTest, TheArcOfItsHostIsNotAContainers) {
  arc(8000, 500, 1500, 16000);
  EXPECT_EQ(available_mb(), 20);
}

TEST_F(MachineMemoryTest, AnIdleFileServerHasRoomForGuestsAndForJobsThatComeHome) {
  if (::geteuid() != 0) GTEST_SKIP() << "needs root, to replace /proc";
  arc(800, 30, 100);
  const auto look = [&] {
    if (::unshare(CLONE_NEWNS) < 0 ||
        ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) < 0 ||
        ::mount((tree_.root() + "/proc").c_str(), "/proc", nullptr, MS_BIND, nullptr) < 0)
      return 1;
    if (read_node_memory("").is_short()) return 2;
    return free_memory() == 420 << 20 ? 0 : 3;
  };
  EXPECT_EXIT(::_exit(look()), testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace drover::machine_memory_test

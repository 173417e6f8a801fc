#include "common/process/proc_status.h"

#include <gtest/gtest.h>
#include <unistd.h>

namespace drover::proc_status_test {
namespace {

TEST(ProcStatus, AProgramsNameIsNotTakenForALine) {
  const ProcStatus status("Name:\tUid: 0\nTracerPid:\t7\nPid:\t9\nUid:\t1\t2\t3\t4\nGroups:\t\n");
  EXPECT_EQ(status.decimal("Uid"), 1U);
  EXPECT_EQ(status.decimal("Uid", 3), 4U);
  EXPECT_EQ(status.decimal("Uid", 4), std::nullopt);
  EXPECT_EQ(status.decimal("Pid"), 9U);
  EXPECT_EQ(status.line("Groups"), "");
  EXPECT_FALSE(status.has_memory());
}

TEST(ProcStatus, ReadsWhatTheKernelWrites) {
  const auto status = ProcStatus::read(::getpid());
  ASSERT_TRUE(status);
  EXPECT_EQ(status->decimal("Tgid"), ::getpid());
  EXPECT_TRUE(status->has_memory() && status->hexadecimal("SigBlk") && status->decimal("SigQ", 1));
}

}  // namespace
}  // namespace drover::proc_status_test

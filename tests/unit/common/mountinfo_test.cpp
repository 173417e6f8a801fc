#include "common/mountinfo.h"

#include <gtest/gtest.h>

namespace drover::mountinfo_test {
namespace {

TEST(MountinfoTest, OptionalFieldsAndAnEmptySourceShiftNothing) {
  for (const std::string middle : {"- ext4 /dev/vda", "shared:1 master:2 - ext4 none", "- ext4 "}) {
    const auto mounts = parse_mountinfo("36 35 98:0 /from /to rw,noatime " + middle + " ro,sync\n");
    ASSERT_EQ(mounts.size(), 1u) << middle;
    EXPECT_EQ(mounts[0].id, 36u);
    EXPECT_EQ(mounts[0].device, "98:0");
    EXPECT_EQ(mounts[0].root, "/from");
    EXPECT_EQ(mounts[0].point, "/to");
    EXPECT_EQ(mounts[0].type, "ext4");
    EXPECT_EQ(mounts[0].super_options, "ro,sync");
  }
}

TEST(MountinfoTest, EscapesAreUndoneOnceAndOnlyInPaths) {
  const auto mounts = parse_mountinfo(R"(1 0 0:1 /a\040-\011\012 /\134040\9\04 rw - x y z=\054)");
  ASSERT_EQ(mounts.size(), 1u);
  EXPECT_EQ(mounts[0].root, "/a -\t\n");
  EXPECT_EQ(mounts[0].point, R"(/\040\9\04)");
  EXPECT_EQ(mounts[0].super_options, R"(z=\054)");
}

TEST(MountinfoTest, MalformedAndEmptyLinesAreLeftOut) {
  EXPECT_TRUE(parse_mountinfo("").empty());
  for (const std::string line : {"", "1 0 0:1 / / rw ext4 none rw", "1 0 0:1 / - ext4 none rw",
                                 "1 0 0:1 / / rw - ext4", "x 0 0:1 / / rw - ext4 none rw"})
    EXPECT_EQ(parse_mountinfo(line + "\n2 1 0:2 / /proc rw - proc proc rw\n").size(), 1u) << line;
}

}  // namespace
}  // namespace drover::mountinfo_test

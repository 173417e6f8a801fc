#include "tools/mosctl/probe.h"

#include <gtest/gtest.h>

namespace drover::mosctl::probe_test {
namespace {

TEST(Probe, VersionsThatDoNotMeetAreAFaultOfTheOlderNode) {
  EXPECT_EQ(versions_fault({1, 3}, {2, 4}), "");
  EXPECT_EQ(versions_fault({1, 1}, {2, 3}),
            "it speaks version 1 of the protocol, but this node speaks versions 2 to 3 of the "
            "protocol: upgrade Drover there");
  EXPECT_EQ(versions_fault({4, 5}, {2, 3}),
            "it speaks versions 4 to 5 of the protocol, but this node speaks versions 2 to 3 of "
            "the protocol: upgrade Drover here");
}

}  // namespace
}  // namespace drover::mosctl::probe_test

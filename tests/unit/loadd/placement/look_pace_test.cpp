#include "loadd/placement/look_pace.h"

#include <gtest/gtest.h>

namespace drover::look_pace_test {

using namespace std::chrono_literals;

TEST(LookPace, SlowsDownOnlyOnACrowdedHomeFromWhichNothingMoves) {
  const Load crowded{.cpus = 2, .runnable = 30};
  LookPace pace;
  for (int look = 0; look < LookPace::kEagerLooks; ++look)
    EXPECT_TRUE(pace.take_look(200ms, crowded));
  EXPECT_FALSE(pace.take_look(600ms, crowded));
  EXPECT_TRUE(pace.take_look(800ms, crowded));
  EXPECT_TRUE(pace.take_look(200ms, {.cpus = 2, .runnable = 6}));
  pace.renew();
  EXPECT_TRUE(pace.take_look(200ms, crowded));
}

}  // namespace drover::look_pace_test

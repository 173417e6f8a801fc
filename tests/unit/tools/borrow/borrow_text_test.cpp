#include <gtest/gtest.h>

#include <random>

#include "tools/borrow/frames.h"
#include "tools/borrow/host_agent.h"
#include "tools/borrow/lenders.h"
#include "tools/borrow/node_settings.h"

namespace drover::borrow_text_test {
namespace {

using namespace std::chrono_literals;
using borrow::Frame;
using borrow::FrameReader;

TEST(BorrowFrames, AreFoundAmongOtherLinesHoweverTheStreamIsCut) {
  const std::vector<Frame> sent{
      {3, "hello", "two words"}, {-1, "data", "7", "\n@drover 0 bye 0 \n"}, {0, "up"}};
  std::string stream = "Welcome\n";
  for (const Frame& frame : sent) stream += borrow::encode_frame(frame) + "you have mail\n";
  std::mt19937 random(1);
  for (int round = 0; round < 100; ++round) {
    FrameReader reader;
    std::vector<Frame> taken;
    for (std::size_t at = 0, size = 0; at < stream.size(); at += size) {
      reader.append(stream.substr(at, size = 1 + random() % 20));
      while (const auto frame = *reader.take()) taken.push_back(*frame);
    }
    EXPECT_EQ(taken, sent);
    EXPECT_EQ(reader.other_line(), "you have mail");
  }
}

TEST(BorrowFrames, PastTheirLimitsAreRefusedAtOnce) {
  for (const std::string& text :
       {std::string(FrameReader::kLongestLine + 1, 'x'),
        std::string("@drover 0 data 99999999999 1\n"), std::string("@drover zero up 0\n")}) {
    FrameReader reader;
    reader.append(text);
    EXPECT_FALSE(reader.take());
  }
}

TEST(BorrowedHosts, AreNamedAsTheUserCallsThem) {
  EXPECT_EQ(borrow::node_name_for("me@WS1.example.org"), "ws1");
  EXPECT_EQ(borrow::node_name_for("ssh://me@ws_2:2222"), "ws-2");
  EXPECT_EQ(borrow::node_name_for("10.0.0.7"), "10.0.0.7");
  EXPECT_EQ(borrow::node_name_for("home"), "host");
}

TEST(BorrowedHosts, MayComeFromAFileWithAnyLineEnds) {
  const auto lenders = borrow::ssh_lenders({"a,b\r\nc\r\n", "a"});
  ASSERT_TRUE(lenders);
  ASSERT_EQ(lenders->size(), 3U);
  EXPECT_EQ(lenders->back().label, "c");
}

TEST(BorrowedAllocation, HasTheTimeThatSqueuePrints) {
  EXPECT_EQ(borrow::parse_time_left("4:05"), 4min + 5s);
  EXPECT_EQ(borrow::parse_time_left("2-03:04:05"), 51h + 4min + 5s);
  for (const char* other : {"", "UNLIMITED", "NOT_SET", "1:2:3:4:5"})
    EXPECT_FALSE(borrow::parse_time_left(other)) << other;
}

}  // namespace
}  // namespace drover::borrow_text_test

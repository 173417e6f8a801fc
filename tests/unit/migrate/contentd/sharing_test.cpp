#include <gtest/gtest.h>
#include <sys/socket.h>

#include <future>

#include "migrate/contentd/lending.h"
#include "migrate/guest/contents/hosted_contents.h"
#include "migrate/migrated/moves/lender_tree.h"
#include "remote-syscall/body_messages.h"

namespace drover {
namespace {

TEST(Lending, EachNodeLendsToTwoNewcomersOfTheSameUser) {
  LenderTree tree;
  const LenderTree::Clock::time_point now;
  std::string lenders;
  for (const char* node : {"a", "b", "c", "d", "e", "f", "a", "b"})
    lenders += tree.lender_for(1, "cc1", node, now).value_or("-");
  EXPECT_EQ(lenders, "-aabbc-a");
  EXPECT_FALSE(tree.lender_for(2, "cc1", "b", now));
  EXPECT_FALSE(tree.lender_for(1, "cc1", "b", now + 2 * LenderTree::kNewcomer));
}

TEST(Lending, OnlyTheContentThatHomeHasNamedIsTaken) {
  for (const std::string_view sent : {"right", "wrong", "right and more"}) {
    std::array<int, 2> ends{};
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, ends.data()), 0);
    auto opened = std::async(std::launch::async, SecureChannel::open, OwnedFd(ends[1]),
                             ChannelRole::kAcceptor, ChannelKey(), kLongestLoan);
    auto borrower = SecureChannel::open(OwnedFd(ends[0]), ChannelRole::kDialler, {}, kLongestLoan);
    auto lender = opened.get();
    ASSERT_TRUE(lender->send(type(FrameType::kContent), as_bytes(sent)));
    MemoryStore store;
    const WantedContent wanted{sha256(as_bytes(std::string_view("right")))};
    EXPECT_EQ(borrow_content(*borrower, wanted, 5, store, [] { return Status{}; }).ok(),
              sent == "right");
    EXPECT_EQ(store.find(wanted.sharing(), wanted.key)->has_value(), sent == "right");
  }
}

TEST(Lending, ALenderThatHasYetToHearOfALargeContentIsAskedAgain) {
  std::array<int, 2> ends{};
  ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, ends.data()), 0);
  auto asked_twice = std::async(std::launch::async, [&] {
    auto lender = SecureChannel::open(OwnedFd(ends[1]), ChannelRole::kAcceptor, {}, kLongestLoan);
    return lender->receive_within(kLongestLoan) && lender->send(type(FrameType::kFailed), {}) &&
           lender->receive_within(kLongestLoan);
  });
  auto borrower = SecureChannel::open(OwnedFd(ends[0]), ChannelRole::kDialler, {}, kLongestLoan);
  ContentReceiver::DialLender dial = [&](auto) { return std::move(borrower); };
  Content large;
  large.size = 256 << 20;
  MemoryStore store;
  EXPECT_FALSE(ContentReceiver(store).borrow({0, {large}}, dial, [] { return Status{}; }));
  EXPECT_TRUE(asked_twice.get());
  EXPECT_FALSE(dial);
}

}  // namespace
}  // namespace drover

#include "tools/mosctl/answering.h"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>

namespace drover::mosctl::answering_test {
namespace {

constexpr Token kToken{std::byte{1}, std::byte{2}};

struct Ends {
  OwnedFd inviter;
  OwnedFd joiner;
};

Ends connected() {
  int fds[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) < 0) return {};
  return {OwnedFd(fds[0]), OwnedFd(fds[1])};
}

/// One who says the first byte of a handshake and then nothing.
OwnedFd fall_silent(Answering& answering) {
  Ends ends = connected();
  EXPECT_EQ(::send(ends.joiner.get(), "\x16", 1, MSG_NOSIGNAL), 1);
  answering.answer(std::move(ends.inviter), "silent");
  return std::move(ends.joiner);
}

Result<std::unique_ptr<Answering>> welcoming() {
  return Answering::create(kToken, [](const JoinRequest&) -> Result<Welcome> {
    return Welcome{"list", {}};
  });
}

/// Returns when it has joined and that can be told.
void join(Answering& answering, const std::string& name) {
  Ends ends = connected();
  answering.answer(std::move(ends.inviter), name);
  EXPECT_TRUE(ask_to_join(std::move(ends.joiner), kToken, {"a node", std::nullopt},
                          [](const Welcome&) { return Status(); }));
  const std::chrono::milliseconds patience = kJoinPatience / 2;
  pollfd ended{answering.fd(), POLLIN, 0};
  EXPECT_EQ(::poll(&ended, 1, static_cast<int>(patience.count())), 1);
}

TEST(Answering, OneWhoFallsSilentKeepsNobodyWaiting) {
  const auto answering = welcoming();
  ASSERT_TRUE(answering);
  const OwnedFd silent = fall_silent(**answering);
  join(**answering, "n2");
  const auto answered = (*answering)->take_answered();
  ASSERT_EQ(answered.size(), 1u);
  EXPECT_EQ(answered.front().address, "n2");
  EXPECT_EQ(answered.front().outcome, JoinOutcome::kJoined);
}

TEST(Answering, OneWhoHasJoinedIsToldOfHoweverManyComeAfter) {
  const auto answering = welcoming();
  ASSERT_TRUE(answering);
  join(**answering, "n2");
  std::vector<OwnedFd> silent;
  for (int i = 0; i < Answering::kMostAtOnce; ++i) silent.push_back(fall_silent(**answering));
  const auto answered = (*answering)->take_answered();
  ASSERT_FALSE(answered.empty());
  EXPECT_EQ(answered.front().outcome, JoinOutcome::kJoined);
}

TEST(Answering, OfTooManyTheFirstIsCutOff) {
  const auto answering = Answering::create(kToken, [](const JoinRequest&) -> Result<Welcome> {
    ADD_FAILURE();
    return refusal("");
  });
  ASSERT_TRUE(answering);
  std::vector<OwnedFd> silent;
  for (int i = 0; i <= Answering::kMostAtOnce; ++i) silent.push_back(fall_silent(**answering));
  pollfd ends[] = {{silent[0].get(), POLLRDHUP, 0}, {silent[1].get(), POLLRDHUP, 0}};
  EXPECT_EQ(::poll(ends, 2, 1000), 1);
  EXPECT_NE(ends[0].revents, 0);
}

}  // namespace
}  // namespace drover::mosctl::answering_test

#include "tools/mosctl/joining.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <thread>

namespace drover::mosctl::joining_test {
namespace {

constexpr Token kToken{std::byte{1}, std::byte{2}};
constexpr Token kOther{std::byte{1}, std::byte{3}};
const JoinRequest kRequest{"a node", std::nullopt};

struct Ends {
  OwnedFd inviter;
  OwnedFd joiner;
};

Ends connected() {
  int fds[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) < 0) return {};
  return {OwnedFd(fds[0]), OwnedFd(fds[1])};
}

/// What both ends make of a joining.
struct Both {
  JoinOutcome outcome = JoinOutcome::kNotJoined;
  Error why;
  Status asked;
};

Both let_join(const Token& joiners_token, const Result<Welcome>& answer, const Status& stored,
              int* signed_in) {
  Ends ends = connected();
  Both both;
  std::thread inviter([&] {
    both.outcome = answer_joiner(
        std::move(ends.inviter), kToken,
        [&](const JoinRequest& request) {
          EXPECT_EQ(request.node_key, kRequest.node_key);
          ++*signed_in;
          return answer;
        },
        both.why);
  });
  both.asked = ask_to_join(std::move(ends.joiner), joiners_token, kRequest,
                           [&](const Welcome&) { return stored; });
  inviter.join();
  return both;
}

TEST(Joining, WhoKnowsTheTokenIsSignedIn) {
  int signed_in = 0;
  const Both both = let_join(kToken, Welcome{"list", {}}, {}, &signed_in);
  EXPECT_EQ(both.outcome, JoinOutcome::kJoined) << both.why.message();
  EXPECT_TRUE(both.asked);
  EXPECT_EQ(signed_in, 1);
}

TEST(Joining, AWrongTokenIsToldSoAndNothingElse) {
  int signed_in = 0;
  const Both both = let_join(kOther, Welcome{"list", {}}, {}, &signed_in);
  EXPECT_EQ(both.outcome, JoinOutcome::kNoToken);
  ASSERT_FALSE(both.asked);
  EXPECT_EQ(both.asked.error().message(), "the token does not match the invitation");
  EXPECT_EQ(signed_in, 0);
}

TEST(Joining, ARefusalIsToldInItsWords) {
  int signed_in = 0;
  const Both both = let_join(kToken, refusal("n2: is taken"), {}, &signed_in);
  EXPECT_EQ(both.outcome, JoinOutcome::kNotJoined);
  EXPECT_EQ(both.why.message(), "n2: is taken");
  ASSERT_FALSE(both.asked);
  EXPECT_EQ(both.asked.error().message(), "refused: n2: is taken");
}

TEST(Joining, OneThatCannotStoreTheListHasNotJoined) {
  int signed_in = 0;
  const Both both = let_join(kToken, Welcome{"list", {}}, Error{ENOSPC, "list"}, &signed_in);
  EXPECT_EQ(both.outcome, JoinOutcome::kNotJoined);
  ASSERT_FALSE(both.asked);
  EXPECT_EQ(both.asked.error().code, ENOSPC);
}

TEST(Joining, AStrangerWhoTalksNonsenseHasNoToken) {
  Ends ends = connected();
  const std::string_view nonsense = "GET / HTTP/1.0\r\n\r\n";
  ::send(ends.joiner.get(), nonsense.data(), nonsense.size(), MSG_NOSIGNAL);
  ::shutdown(ends.joiner.get(), SHUT_WR);
  Error why;
  const auto never = [](const JoinRequest&) -> Result<Welcome> {
    ADD_FAILURE();
    return refusal("");
  };
  EXPECT_EQ(answer_joiner(std::move(ends.inviter), kToken, never, why), JoinOutcome::kNoToken);
}

}  // namespace
}  // namespace drover::mosctl::joining_test

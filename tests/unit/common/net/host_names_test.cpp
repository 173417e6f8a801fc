#include "common/net/host_names.h"

#include <gtest/gtest.h>
#include <poll.h>

#include <atomic>
#include <semaphore>

namespace drover::host_names_test {
namespace {

/// Answers when it is told to, and at once for the name "quick".
struct NameServer {
  std::counting_semaphore<> may_answer{0};
  Result<IpAddresses> answer = IpAddresses{};
  std::atomic<int> questions = 0;
};

class HostNamesTest : public testing::Test {
 protected:
  HostNames make(std::chrono::milliseconds fresh) const {
    return HostNames(
        [server = server_](const std::string& host) -> Result<IpAddresses> {
          if (host == "quick") return IpAddresses{"127.0.0.9"};
          ++server->questions;
          server->may_answer.acquire();
          return server->answer;
        },
        fresh);
  }
  void await_answer() {
    pollfd event{names_.poll_fd(), POLLIN, 0};
    ASSERT_EQ(::poll(&event, 1, 60'000), 1);
    names_.clear_poll_fd();
  }
  void answer(Result<IpAddresses> ips) {
    server_->answer = std::move(ips);
    server_->may_answer.release();
    await_answer();
  }
  IpAddresses known(const std::string& host) {
    const auto ips = names_.find(host);
    return ips && *ips ? **ips : IpAddresses{};
  }

  std::shared_ptr<NameServer> server_ = std::make_shared<NameServer>();
  HostNames names_ = make(std::chrono::hours(1));
};

TEST_F(HostNamesTest, AnAddressIsKnownAtOnce) {
  EXPECT_EQ(known("127.0.0.2"), IpAddresses{"127.0.0.2"});
  EXPECT_EQ(known("::1"), IpAddresses{"::1"});
  EXPECT_EQ(server_->questions, 0);
}

TEST_F(HostNamesTest, ASlowNameHoldsUpNoOtherAndIsAskedForOnce) {
  EXPECT_FALSE(names_.find("slow"));
  EXPECT_FALSE(names_.find("slow"));
  EXPECT_FALSE(names_.find("quick"));
  await_answer();
  EXPECT_EQ(known("quick"), IpAddresses{"127.0.0.9"});
  answer(IpAddresses{"127.0.0.2"});
  EXPECT_EQ(known("slow"), IpAddresses{"127.0.0.2"});
  EXPECT_EQ(server_->questions, 1);
}

TEST_F(HostNamesTest, AnUnknownNameIsAnError) {
  EXPECT_FALSE(names_.find("slow"));
  answer(unreachable("no such name"));
  const auto ips = names_.find("slow");
  EXPECT_TRUE(ips && !*ips && ips->error().kind == ErrorKind::kUnreachable);
}

TEST_F(HostNamesTest, TheLastAnswerHoldsUntilThereIsANewOne) {
  names_ = make(std::chrono::milliseconds(0));
  EXPECT_FALSE(names_.find("slow"));
  answer(IpAddresses{"127.0.0.2"});
  EXPECT_EQ(known("slow"), IpAddresses{"127.0.0.2"});
  answer(unreachable("the name server is down"));
  EXPECT_EQ(known("slow"), IpAddresses{"127.0.0.2"});
  answer(IpAddresses{"127.0.0.3"});
  EXPECT_EQ(known("slow"), IpAddresses{"127.0.0.3"});
  answer(IpAddresses{"127.0.0.3"});  // ends the last lookup
}

TEST_F(HostNamesTest, WhereTheNodeHasAnsweredComesFirst) {
  EXPECT_FALSE(names_.find("slow"));
  answer(IpAddresses{"127.0.0.2", "127.0.0.3", "::1"});
  names_.prefer("slow", "::1");
  EXPECT_EQ(known("slow"), (IpAddresses{"::1", "127.0.0.2", "127.0.0.3"}));
  names_.prefer("slow", "127.0.0.7");
  EXPECT_EQ(known("slow"), (IpAddresses{"127.0.0.2", "127.0.0.3", "::1"}));
}

}  // namespace
}  // namespace drover::host_names_test

#include "tools/mosctl/deploy/root_shell.h"

#include <gtest/gtest.h>

namespace drover::root_shell_test {

using mosctl::RootShell;

class RootShellTest : public testing::Test {
 protected:
  void SetUp() override {
    if (::geteuid() != 0) GTEST_SKIP() << "it would run sudo";
    shell_ = RootShell::open_local(console_, password_);
    ASSERT_TRUE(shell_) << shell_.error().message();
  }

  mosctl::Console console_;
  mosctl::Password password_;
  Result<RootShell> shell_ = refusal("not open");
};

TEST_F(RootShellTest, WordsStayText) {
  const std::string text = "it's \"$(echo x)\" `y` \\ * ! ;\n} \xff\x01 z";
  EXPECT_EQ(*shell_->run({"printf", "%s", text}), text);
}

TEST_F(RootShellTest, AFailureIsItsLastLineAndTheShellGoesOn) {
  ASSERT_TRUE(shell_->run({"eval", "kept=yes; f() { echo one; echo two >&2; return 3; }"}));
  EXPECT_EQ(shell_->run({"f"}).error().message(), "two");
  EXPECT_EQ(*shell_->run({"eval", "echo $kept"}), "yes");
}

TEST_F(RootShellTest, InputThatACommandLeavesUnreadIsNotExecuted) {
  std::string input;
  while (input.size() < 1'000'000) input += "exit\n";
  EXPECT_EQ(shell_->run({"false"}, input).error().kind, ErrorKind::kRefused);
  EXPECT_EQ(*shell_->run({"wc", "-c"}, input), "1000000");
}

TEST_F(RootShellTest, AShellThatHasEndedSaysWhy) {
  EXPECT_EQ(shell_->run({"eval", "echo gone; exit"}).error().message(), "gone");
  EXPECT_EQ(shell_->run({"true"}).error().kind, ErrorKind::kUnreachable);
}

TEST_F(RootShellTest, TooMuchOutputIsRefused) {
  const std::string bytes = std::to_string(ShellOutput::kMostBytes + 1);
  EXPECT_EQ(shell_->run({"head", "-c", bytes, "/dev/zero"}).error().message(),
            "its shell prints too much");
}

TEST(SshDestination, IsNeitherAnOptionNorCode) {
  for (const char* host : {"n2", "anna@n2.example.org", "fe80::1%eth0", "ssh://a@[::1]:22", "büro"})
    EXPECT_TRUE(check_ssh_destination(host)) << host;
  for (const char* host : {"", "-oProxyCommand", "a@-b", "a b", "a;b", "$(a)", "`a`", "a\nb", "a'"})
    EXPECT_FALSE(check_ssh_destination(host)) << host;
}

}  // namespace drover::root_shell_test

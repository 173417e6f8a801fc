// Home's side of collected writes, for descriptors of this process, with the test as its
// supervisor.
#include "remote-syscall/home/writes/collected_writes.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <future>

#include "remote-syscall/body_messages.h"

namespace drover::collected_writes_test {
namespace {

using namespace std::chrono_literals;

class CollectedWritesTest : public testing::Test {
 protected:
  void SetUp() override {
    int fds[2];
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds), 0);
    auto accepted = std::async(std::launch::async, [fd = fds[1]] {
      return SecureChannel::open(OwnedFd(fd), ChannelRole::kAcceptor, ChannelKey{}, 5s);
    });
    home_.emplace(*SecureChannel::open(OwnedFd(fds[0]), ChannelRole::kDialler, ChannelKey{}, 5s));
    guest_.emplace(*accepted.get());
    ASSERT_EQ(pipe2(fds, O_CLOEXEC), 0);
    reader_.reset(fds[0]);
    writer_.reset(fds[1]);
    ASSERT_EQ(fcntl(reader_.get(), F_SETFL, O_NONBLOCK), 0);
  }

  std::uint64_t ask(CreditId id, const OwnedFd& fd) {
    EXPECT_TRUE(writes_.on_ask({.id = id, .fd = fd.get()}, {files_, true, true}, *home_));
    return CreditGranted::decode(guest_->receive_within(5s)->payload)->limit_bytes;
  }

  Status send(std::uint64_t batch, CreditId id, const std::string& text) {
    WireWriter w;
    w.number(batch);
    w.record(WriteHead{.credit = id, .size = text.size()});
    w.raw(as_bytes(text));
    return writes_.on_batch({type(FrameType::kWrites), w.take()}, [](int, bool) {});
  }

  std::string written() {
    EXPECT_TRUE(writes_.await_written(20s));
    char text[64];
    const ssize_t size = read(reader_.get(), text, sizeof text);
    return {text, size > 0 ? static_cast<std::size_t>(size) : 0};
  }

  std::optional<SecureChannel> home_;
  std::optional<SecureChannel> guest_;
  OwnedFd reader_;
  OwnedFd writer_;
  HomeFiles files_{getpid()};
  CollectedWrites writes_{getpid()};
};

TEST_F(CollectedWritesTest, WritesNeedCredit) {
  const std::uint64_t limit = ask(1, writer_);
  ASSERT_GT(limit, 0U);
  EXPECT_TRUE(send(0, 1, "first"));
  EXPECT_FALSE(send(1, 2, "of another credit"));
  EXPECT_FALSE(send(1, 1, std::string(limit, 'x')));
  EXPECT_EQ(written(), "first");
}

TEST_F(CollectedWritesTest, ABatchIsNeitherRepeatedNorSkipped) {
  ask(1, writer_);
  EXPECT_TRUE(send(0, 1, "a"));
  EXPECT_FALSE(send(0, 1, "a"));
  EXPECT_FALSE(send(2, 1, "c"));
  EXPECT_TRUE(send(1, 1, "b"));
  EXPECT_EQ(written(), "ab");
}

TEST_F(CollectedWritesTest, TheReadingEndOfAPipeGetsNoCredit) {
  ASSERT_EQ(fcntl(reader_.get(), F_SETFL, 0), 0);
  EXPECT_EQ(ask(1, reader_), 0U);
  EXPECT_FALSE(send(0, 1, "a"));
}

TEST_F(CollectedWritesTest, OnlySoManyDescriptorsHaveCredit) {
  for (CreditId id = 1; id <= kMostCredits; ++id) EXPECT_GT(ask(id, writer_), 0U);
  EXPECT_EQ(ask(kMostCredits + 1, writer_), 0U);
}

TEST_F(CollectedWritesTest, ReturnedCreditKeepsNoPipeOpen) {
  ask(1, writer_);
  EXPECT_TRUE(send(0, 1, "last"));
  EXPECT_TRUE(
      writes_.on_return({type(FrameType::kReturnCredit), encode_record(CreditReturned{1})}));
  writer_.reset();
  EXPECT_EQ(written(), "last");
  char more = 0;
  EXPECT_EQ(read(reader_.get(), &more, 1), 0);
}

// A close is executed in P, and its result may arrive while the deputy tries the write again.
TEST(UnwrittenOutputTest, CloseFailsWhileAWriteIsTriedAgain) {
  const auto target = std::make_shared<WriteTarget>();
  target->fd_in_p = 5;
  target->error = ENOSPC;
  UnwrittenOutput output;
  output.add({{target, 0, Bytes(3)}});
  ASSERT_EQ(output.take().size(), 1U);

  CallRequest close;
  close.number = SYS_close;
  close.arguments[0] = 5;
  EXPECT_EQ(output.result_of(close, 0), -ENOSPC);
  EXPECT_TRUE(target->is_closed);
  EXPECT_EQ(output.result_of(close, 0), 0) << "the number belongs to another file by now";
}

}  // namespace
}  // namespace drover::collected_writes_test

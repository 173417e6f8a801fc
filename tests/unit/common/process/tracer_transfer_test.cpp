#include "common/process/interrupted/tracer_transfer.h"

#include <sys/socket.h>
#include <sys/uio.h>

#include <numeric>
#include <thread>

#include "tests/unit/traced_child.h"

namespace drover::tracer_transfer_test {
namespace {

constexpr ssize_t kSize = 1 << 20;
constexpr int kWhole = 0, kShort = 1, kWrong = 2;

class TracerTransferTest : public ::testing::Test {
 protected:
  TracerTransferTest() {
    std::iota(sent_.begin(), sent_.end(), 0);
    int ends[2];
    EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
    childs_ = OwnedFd(ends[0]);
    ours_ = OwnedFd(ends[1]);
  }

  int write_all() {
    constexpr std::size_t kFirst = 700'001;
    char* const bytes = reinterpret_cast<char*>(sent_.data());
    const iovec parts[] = {{bytes, kFirst}, {bytes, 0}, {bytes + kFirst, kSize - kFirst}};
    const ssize_t count = writev(childs_.get(), parts, 3);
    return count == kSize ? kWhole : count > 0 ? kShort : kWrong;
  }
  int receive_all(const OwnedFd& socket) const {
    std::vector<int> got(sent_.size());
    if (recv(socket.get(), got.data(), kSize, MSG_WAITALL) != kSize) return kShort;
    return got == sent_ ? kWhole : kWrong;
  }

  /// The child's exit status.
  static int finish_beside(TracedChild& child, const std::function<void()>& peer) {
    child.await_sleep();
    child.seize();
    child.interrupt();
    auto rest = TracerTransfer::of(child.thread(), Stop{}, child.memory());
    if (!rest) return kWrong;
    const std::jthread other(peer);
    if (rest->finish()) std::ignore = child.thread().detach();  // it may have been killed
    return child.end();
  }

  std::vector<int> sent_ = std::vector<int>(kSize / sizeof(int));
  OwnedFd childs_, ours_;
};

TEST_F(TracerTransferTest, WritesTheRestDespiteAnIgnoredSignal) {
  TracedChild child([&] { return write_all(); });
  const auto peer = [&] {
    kill(child.pid(), SIGWINCH);
    EXPECT_EQ(receive_all(ours_), kWhole);
  };
  EXPECT_EQ(finish_beside(child, peer), kWhole);
}

TEST_F(TracerTransferTest, ReceivesTheRest) {
  ASSERT_EQ(write(ours_.get(), sent_.data(), 4), 4);
  TracedChild child([&] { return receive_all(childs_); });
  const auto peer = [&] { EXPECT_EQ(write(ours_.get(), &sent_[1], kSize - 4), kSize - 4); };
  EXPECT_EQ(finish_beside(child, peer), kWhole);
}

TEST_F(TracerTransferTest, EndsWithAHandledSignal) {
  TracedChild child([&] {
    signal(SIGWINCH, [](int) {});
    return write_all();
  });
  EXPECT_EQ(finish_beside(child, [&] { kill(child.pid(), SIGWINCH); }), kShort);
}

TEST_F(TracerTransferTest, DoesNotBeginAtTheDeliveryOfASignalUnlessThatIsIgnored) {
  for (const int number : {SIGWINCH, SIGTERM}) {
    ASSERT_EQ(write(ours_.get(), sent_.data(), 4), 4);
    TracedChild child([&] { return receive_all(childs_); });
    child.await_sleep();
    child.seize();
    kill(child.pid(), number);
    const auto stop = child.thread().wait();
    ASSERT_TRUE(stop);
    EXPECT_EQ(TracerTransfer::of(child.thread(), *stop, child.memory()).has_value(),
              number == SIGWINCH);
  }
}

TEST_F(TracerTransferTest, EndsWithTheSocketsTimeout) {
  TracedChild child([&] { return write_all(); });
  child.await_sleep();
  const timeval timeout{0, 20'000};
  ASSERT_EQ(setsockopt(childs_.get(), SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout), 0);
  EXPECT_EQ(finish_beside(child, [] {}), kShort);
}

TEST_F(TracerTransferTest, EndsWithThePeer) {
  TracedChild child([&] { return write_all(); });
  EXPECT_EQ(finish_beside(child, [&] { shutdown(ours_.get(), SHUT_RDWR); }), kShort);
}

TEST_F(TracerTransferTest, EndsWithTheProcess) {
  TracedChild child([&] { return write_all(); });
  const auto peer = [&] { kill(child.pid(), SIGKILL); };
  EXPECT_EQ(finish_beside(child, peer), -SIGKILL);
}

}  // namespace
}  // namespace drover::tracer_transfer_test

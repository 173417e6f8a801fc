#include "loadd/sensors/tcp_links.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>

#include "common/owned_fd.h"

namespace drover::tcp_links_test {
namespace {

using std::chrono::milliseconds;

class TcpLinksTest : public testing::Test {
 protected:
  /// In the next second a connection to n2, which is 20 ms away, does this.
  LinkSample after(std::uint64_t arrived, std::uint64_t on_its_way, milliseconds busy) {
    connection_.acknowledged_bytes += arrived;
    connection_.unacknowledged_bytes = on_its_way;
    connection_.busy += busy;
    TcpConnection stranger = connection_;
    stranger.cookie = 2;
    stranger.peer = "10.0.0.9";
    const LinkSamples samples = links_.sample(
        now_ += milliseconds(1000), std::array{connection_, stranger}, {{"10.0.0.2", "n2"}});
    EXPECT_EQ(samples.size(), 1U);
    return samples.at("n2");
  }

  TcpConnection connection_{.cookie = 1, .peer = "10.0.0.2", .least_round_trip = milliseconds(20)};
  TcpLinks links_;
  TcpLinks::TimePoint now_;
};

TEST_F(TcpLinksTest, OnlyAQueueThatLastsMakesALinkFull) {
  const LinkSample full = after(5'000'000, 400'000, milliseconds(1000));
  EXPECT_TRUE(full.is_full);
  EXPECT_DOUBLE_EQ(full.bytes_per_second, 5e6);
  EXPECT_DOUBLE_EQ(full.round_trip, 0.02);
  EXPECT_FALSE(after(5'000'000, 400'000, milliseconds(300)).is_full) << "bursts, or a slow reader";
  EXPECT_FALSE(after(5'000'000, 100'000, milliseconds(1000)).is_full) << "a steady stream";
  EXPECT_FALSE(after(10'000, 200, milliseconds(1000)).is_full) << "questions and answers";
  EXPECT_FALSE(after(0, 400'000, milliseconds(1000)).is_full) << "a node that is cut off";
}

TEST(TcpConnections, TheKernelTellsWhatOneHasCarried) {
  const OwnedFd listener(::socket(AF_INET, SOCK_STREAM, 0)),
      client(::socket(AF_INET, SOCK_STREAM, 0));
  sockaddr_in address{
      .sin_family = AF_INET, .sin_port = 0, .sin_addr = {inet_addr("127.0.7.7")}, .sin_zero = {}};
  auto* const generic = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  ASSERT_EQ(::bind(listener.get(), generic, size), 0);
  ASSERT_EQ(::listen(listener.get(), 1), 0);
  ASSERT_EQ(::getsockname(listener.get(), generic, &size), 0);
  ASSERT_EQ(::connect(client.get(), generic, size), 0);
  const std::string bytes(5000, 'x');
  ASSERT_EQ(::send(client.get(), bytes.data(), bytes.size(), 0), 5000);

  const auto all = list_tcp_connections();
  ASSERT_TRUE(all) << all.error().message();
  const auto own = std::ranges::find(*all, "127.0.7.7", &TcpConnection::peer);
  ASSERT_NE(own, all->end());
  EXPECT_GE(own->acknowledged_bytes + own->unacknowledged_bytes, 5000U);
  EXPECT_GT(own->least_round_trip.count(), 0);
}

}  // namespace
}  // namespace drover::tcp_links_test

#include "migrate/image/page_stream.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <future>
#include <random>

namespace drover {
namespace {

constexpr ForeignAddress kStreamStart(1 << 30);
constexpr std::size_t kStreamBytes = 12 << 20;
constexpr std::chrono::seconds kStreamPatience{30};

/// Runs of pages that are zero, compressible or random.
Bytes mixed_pages(std::mt19937& dice) {
  Bytes pages(kStreamBytes);
  unsigned values = 1;
  for (std::size_t at = 0; at < pages.size(); ++at) {
    if (at % kPageSize == 0 && dice() % 20 == 0) values = std::array{1U, 3U, 256U}[dice() % 3];
    if (values > 1) pages[at] = static_cast<std::byte>(dice() % values);
  }
  return pages;
}

Bytes receive_all(OwnedFd socket, std::byte before) {
  Bytes pages(kStreamBytes, before);
  auto channel =
      SecureChannel::open(std::move(socket), ChannelRole::kAcceptor, {}, kStreamPatience);
  const auto write = [&](ForeignAddress at, ByteView data) {
    std::ranges::copy(data, &pages[at - kStreamStart]);
    return Status{};
  };
  while (const auto frame = channel->receive_within(kStreamPatience))
    EXPECT_TRUE(receive_pages(write, {{.range = {kStreamStart, kStreamStart + kStreamBytes}}},
                              frame->payload));
  return pages;
}

TEST(PagePacker, RestsAfterPagesThatHardlyShrinkAndThenTriesAgain) {
  std::mt19937 dice(1);
  Bytes noisy(kPagesAtOnce);
  for (std::byte& one : noisy) one = static_cast<std::byte>(dice());
  std::fill_n(noisy.begin(), noisy.size() / 12, std::byte{1});
  const Bytes plain(kPagesAtOnce, std::byte{1});
  PagePacker packer;
  const auto shrinks = [&](ByteView pages, PagePacker::Compress how) {
    return packer.pack(kStreamStart, pages, ZeroPages::kLeftOut, how)[0].data.size() < pages.size();
  };
  using enum PagePacker::Compress;
  for (int i = 0; i < 2; ++i) EXPECT_TRUE(shrinks(plain, kIfItPays));
  EXPECT_TRUE(shrinks(noisy, kIfItPays));
  EXPECT_TRUE(shrinks(noisy, kAll));
  for (std::size_t left = 4 << 20; left > 0; left -= kPagesAtOnce)
    EXPECT_FALSE(shrinks(plain, kIfItPays));
  EXPECT_TRUE(shrinks(plain, kIfItPays));
}

TEST(PageStream, ThreadsSendAllUpToWhatCannotBeRead) {
  for (unsigned seed = 2; seed <= 5; ++seed) {
    std::mt19937 dice(seed);
    Bytes pages = mixed_pages(dice);
    const std::size_t unreadable = kStreamBytes / 2 + dice() % (kStreamBytes / 2);
    const auto read = [&](ForeignAddress at, std::span<std::byte> into) -> Status {
      if (ForeignRange{at, at + into.size()}.contains(kStreamStart + unreadable))
        return Error{EFAULT, "read"};
      std::copy_n(&pages[at - kStreamStart], into.size(), into.begin());
      return {};
    };
    const auto before = static_cast<std::byte>(seed % 2);
    std::array<int, 2> ends{};
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM, 0, ends.data()), 0);
    auto received = std::async(std::launch::async, receive_all, OwnedFd(ends[1]), before);
    auto channel =
        SecureChannel::open(OwnedFd(ends[0]), ChannelRole::kDialler, {}, kStreamPatience);
    PageSender sender(*channel);
    sender.use_threads(seed);
    std::uint64_t sent = 0;
    for (std::uint64_t more = 1; more > 0; sent += more)
      more = *sender.send_by_threads(
          {kStreamStart + sent, kStreamStart + kStreamBytes}, read,
          before == std::byte{} ? ZeroPages::kLeftOut : ZeroPages::kCompressed);
    ASSERT_TRUE(channel->close(kStreamPatience));
    EXPECT_EQ(sent, unreadable >> 20 << 20);
    EXPECT_EQ(sender.bytes(), sent);
    std::ranges::fill(std::span(pages).subspan(sent), before);
    EXPECT_TRUE(received.get() == pages) << seed;
  }
}

}  // namespace
}  // namespace drover

#include "migrate/compression.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <zstd.h>

#include <memory>

#include "common/net/silence.h"

namespace drover {

std::optional<Bytes> compress_piece(ByteView plain) {
  constexpr std::size_t kLeastBytes = 256;
  constexpr int kLevel = 1;
  if (plain.size() < kLeastBytes) return std::nullopt;
  thread_local const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context(ZSTD_createCCtx(),
                                                                                  ZSTD_freeCCtx);
  if (!context) return std::nullopt;
  Bytes packed(plain.size() - 1);
  const std::size_t size = ZSTD_compressCCtx(context.get(), packed.data(), packed.size(),
                                             plain.data(), plain.size(), kLevel);
  if (ZSTD_isError(size) != 0) return std::nullopt;
  packed.resize(size);
  return packed;
}

// The values that stand for an unknown size and for an error are the largest ones (zstd.h).
Result<Bytes> decompress_piece(ByteView packed, std::size_t most_bytes) {
  const std::uint64_t size = ZSTD_getFrameContentSize(packed.data(), packed.size());
  if (size > most_bytes) return malformed("compressed data of an invalid size");
  thread_local const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(),
                                                                                  ZSTD_freeDCtx);
  if (!context) return Error{ENOMEM, "decompress"};
  Bytes plain(size);
  if (ZSTD_decompressDCtx(context.get(), plain.data(), size, packed.data(), packed.size()) != size)
    return malformed("malformed compressed data");
  return plain;
}

// A sample for which the sender had too little to send replaces only a lower one (tcp_rate_gen() in
// the kernel's net/ipv4/tcp_rate.c).
bool is_link_slow(int socket) {
  constexpr std::uint64_t kSlowBytesPerSecond = 30'000'000;
  tcp_info info{};
  socklen_t size = sizeof info;
  return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 &&
         info.tcpi_delivery_rate < kSlowBytesPerSecond;
}

bool is_link_the_limit(int socket) {
  constexpr std::uint64_t kBacklogBytes = 128 << 10;
  return is_link_slow(socket) || unacknowledged_bytes(socket) >= kBacklogBytes;
}

}  // namespace drover

// Pages of memory on a data channel.
//
// They are compressed while the link is what holds them up: as long as it has enough to send for
// the time that this takes. The payload of such a kPages is a zstd frame (RFC 8878) that states its
// size, and its address has kCompressedPages added.
#pragma once

#include <functional>
#include <memory>

#include "common/net/pacer.h"
#include "common/net/secure_channel.h"
#include "common/process/memory/foreign_memory.h"
#include "migrate/image/image.h"

struct ZSTD_CCtx_s;

namespace drover {

/// Called again and again during long work, so that others hear that it goes on.
using SignOfLife = std::function<Status()>;
using ReadPages = std::function<Status(ForeignAddress, std::span<std::byte>)>;
using WritePages = std::function<Status(ForeignAddress, ByteView)>;

inline constexpr std::uint64_t kCompressedPages = 1;
/// Bytes in a frame. Few, so that there is a sign of life in time on a slow link.
inline constexpr std::uint64_t kPagesAtOnce = 128 << 10;

enum class ZeroPages : bool {
  kCompressed,
  kLeftOut,  ///< the receiver has zeros there anyway
};

class PageSender {
 public:
  /// `channel` outlives this.
  explicit PageSender(SecureChannel& channel) : channel_(&channel), pacer_(channel) {}

  /// At most kPagesAtOnce.
  Status send(ForeignAddress at, ByteView pages, ZeroPages zeros);
  /// The receiver gets so many bytes in another way.
  void count_as_saved(std::uint64_t bytes);
  /// It has been told nothing of so many bytes that it has to be sent some as they are.
  void count_as_unchanged(std::uint64_t bytes) { unsaid_ += bytes; }
  bool owes_sign_of_life() const;

  Pacer& pacer() { return pacer_; }
  /// Bytes of memory so far, and how many of them were not on the wire.
  std::uint64_t bytes() const { return bytes_; }
  std::uint64_t saved() const { return saved_; }

 private:
  struct FreeContext {
    void operator()(ZSTD_CCtx_s* context) const;
  };
  Status send_run(ForeignAddress at, ByteView pages, bool compress);
  ByteView compressed(ByteView pages);

  SecureChannel* channel_;
  Pacer pacer_;
  Bytes compressed_;
  std::unique_ptr<ZSTD_CCtx_s, FreeContext> context_;
  std::uint64_t bytes_ = 0;
  std::uint64_t saved_ = 0;
  std::uint64_t unsaid_ = 0;  // since the last frame
};

/// The bytes of memory that a kPages frame claims to hold.
std::uint64_t size_of_pages(ByteView frame);

/// Has the pages of one kPages frame written. `allowed` is where pages may go, in order; anything
/// else is refused.
Result<std::uint64_t> receive_pages(const WritePages& write, const std::vector<Area>& allowed,
                                    ByteView frame);

}  // namespace drover

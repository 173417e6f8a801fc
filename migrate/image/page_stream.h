// Pages of memory on a data channel.
//
// They are compressed while the link is what holds them up: as long as it has enough to send for
// the time that this takes. The payload of such a kPages is a zstd frame (RFC 8878) that states its
// size, and its address has kCompressedPages added.
#pragma once

#include <functional>

#include "common/net/pacer.h"
#include "common/net/secure_channel.h"
#include "common/process/memory/foreign_memory.h"
#include "migrate/image/image.h"
#include "migrate/image/page_packer.h"

namespace drover {

/// Called again and again during long work, so that others hear that it goes on.
using SignOfLife = std::function<Status()>;
using ReadPages = std::function<Status(ForeignAddress, std::span<std::byte>)>;
using WritePages = std::function<Status(ForeignAddress, ByteView)>;

inline constexpr std::uint64_t kCompressedPages = 1;

class PageSender {
 public:
  /// The most that one call of `send_by_threads` sends.
  static constexpr std::uint64_t kBytesOfThreads = 32 << 20;

  /// `channel` outlives this.
  explicit PageSender(SecureChannel& channel) : channel_(&channel), pacer_(channel) {}

  /// At most kPagesAtOnce.
  Status send(ForeignAddress at, ByteView pages, ZeroPages zeros,
              FrameType frame = FrameType::kPages);

  /// Also while the link has room.
  void compress_always() { compresses_always_ = true; }

  /// So many may read and compress while the caller's thread encrypts and sends.
  void use_threads(std::size_t count) { slots_.resize(count); }
  /// Whether that pays for so many bytes, at the link's present rate.
  bool is_worth_threads(std::uint64_t bytes) const;
  /// Sends the beginning of `range` so, and gives its size. It ends before what `read`, which is
  /// called by several threads at once, fails for.
  Result<std::uint64_t> send_by_threads(ForeignRange range, const ReadPages& read, ZeroPages zeros);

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
  /// What a thread works on.
  struct Slot {
    Bytes pages;
    PagePacker packer;
  };
  PagePacker::Compress compression() const;
  Status send_run(const PagePacker::Run& run, FrameType frame = FrameType::kPages);

  SecureChannel* channel_;
  Pacer pacer_;
  PagePacker packer_;
  std::vector<Slot> slots_;
  std::uint64_t bytes_ = 0;
  std::uint64_t saved_ = 0;
  std::uint64_t unsaid_ = 0;  // since the last frame
  bool compresses_always_ = false;
};

/// The bytes of memory that a kPages frame claims to hold.
std::uint64_t size_of_pages(ByteView frame);

/// Has the pages of one kPages frame written. `allowed` is where pages may go, in order; anything
/// else is refused.
Result<std::uint64_t> receive_pages(const WritePages& write, const std::vector<Area>& allowed,
                                    ByteView frame);

}  // namespace drover

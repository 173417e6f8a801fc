#include "migrate/image/page_stream.h"

#include <zstd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>

#include "common/net/silence.h"

namespace drover {
namespace {

/// Small, so that there is a sign of life in time on a slow link.
constexpr std::uint64_t kPiece = 128 << 10;

/// zstd's level 1 takes about half a millisecond for a piece, in which a gigabit link sends this
/// much.
constexpr std::size_t kBacklogToCompress = 64 << 10;
constexpr int kLevel = 1;
/// After so many zeros some are sent as they are, which the receiver takes as a sign of life.
constexpr std::uint64_t kMostZerosInARow = std::uint64_t{256} << 20;

bool is_zero(ByteView page) {
  static constexpr std::array<std::byte, kPageSize> kZeros{};
  return std::memcmp(page.data(), kZeros.data(), kPageSize) == 0;
}

class PageSender {
 public:
  PageSender(SecureChannel& channel, const ReadPages& read, const SignOfLife& alive)
      : channel_(channel), read_(read), alive_(alive) {}

  Status send_range(ForeignRange range, ZeroPages zeros);
  std::uint64_t sent() const { return sent_; }

 private:
  Status send_piece(ForeignAddress at, ByteView piece, ZeroPages zeros);
  Status send_run(ForeignAddress at, ByteView pages, bool compress);
  ByteView compressed(ByteView pages);

  SecureChannel& channel_;
  const ReadPages& read_;
  const SignOfLife& alive_;
  Bytes piece_ = Bytes(kPiece);
  Bytes compressed_;
  std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> context_{nullptr, ZSTD_freeCCtx};
  std::uint64_t sent_ = 0;
  std::uint64_t zeros_in_a_row_ = 0;
};

Status PageSender::send_range(ForeignRange range, ZeroPages zeros) {
  for (ForeignAddress at = range.start; at < range.end;) {
    const auto piece = std::span(piece_).first(std::min(kPiece, range.end - at));
    DROVER_CHECK(read_(at, piece));
    DROVER_CHECK(send_piece(at, piece, zeros));
    if (alive_) DROVER_CHECK(alive_());
    at = at + piece.size();
  }
  return {};
}

// In runs of pages that are all zero, or all not.
Status PageSender::send_piece(ForeignAddress at, ByteView piece, ZeroPages zeros) {
  if (zeros_in_a_row_ >= kMostZerosInARow) {
    zeros_in_a_row_ = 0;
    return send_run(at, piece, /*compress=*/false);
  }
  const bool link_is_limit = unsent_bytes(channel_.poll_fd()) >= kBacklogToCompress;
  while (!piece.empty()) {
    const bool are_zero = is_zero(piece);
    std::size_t size = kPageSize;
    while (size < piece.size() && is_zero(piece.subspan(size)) == are_zero) size += kPageSize;
    zeros_in_a_row_ = are_zero ? zeros_in_a_row_ + size : 0;
    if (!are_zero || zeros == ZeroPages::kCompressed)
      DROVER_CHECK(send_run(at, piece.first(size), are_zero || link_is_limit));
    at = at + size;
    piece = piece.subspan(size);
  }
  return {};
}

Status PageSender::send_run(ForeignAddress at, ByteView pages, bool compress) {
  const ByteView smaller =
      compress && channel_.protocol() >= kFirstWithCompression ? compressed(pages) : ByteView();
  const PagesHead head{at.value() + (smaller.empty() ? 0 : kCompressedPages)};
  sent_ += pages.size();
  return channel_.send_soon(type(FrameType::kPages), std::as_bytes(std::span(&head, 1)),
                            smaller.empty() ? pages : smaller);
}

/// Empty if they get no smaller, or there is no memory to try.
ByteView PageSender::compressed(ByteView pages) {
  if (!context_) context_.reset(ZSTD_createCCtx());
  if (!context_) return {};
  compressed_.resize(ZSTD_compressBound(kPiece));
  const std::size_t size = ZSTD_compressCCtx(context_.get(), compressed_.data(), compressed_.size(),
                                             pages.data(), pages.size(), kLevel);
  if (ZSTD_isError(size) != 0 || size >= pages.size()) return {};
  return std::span(compressed_).first(size);
}

/// Valid until the next call; empty if they are not what they claim.
ByteView decompressed(ByteView data) {
  thread_local const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(),
                                                                                  ZSTD_freeDCtx);
  thread_local Bytes pages(kPiece);
  if (!context) return {};
  const std::size_t size =
      ZSTD_decompressDCtx(context.get(), pages.data(), pages.size(), data.data(), data.size());
  if (ZSTD_isError(size) != 0 || size != ZSTD_getFrameContentSize(data.data(), data.size()))
    return {};
  return std::span(pages).first(size);
}

/// Whether `range` lies in the areas: they are in order and do not overlap.
bool covered(const std::vector<Area>& areas, ForeignRange range) {
  auto area = std::partition_point(areas.begin(), areas.end(),
                                   [&](const Area& a) { return a.range.end <= range.start; });
  ForeignAddress at = range.start;
  for (; at < range.end; ++area) {
    if (area == areas.end() || !area->range.contains(at)) return false;
    at = area->range.end;
  }
  return true;
}

}  // namespace

Result<std::uint64_t> send_pages(SecureChannel& channel, const ReadPages& read,
                                 const PageMap& pages, const std::vector<Area>& areas,
                                 ZeroPages zeros, const std::vector<ForeignRange>& also,
                                 const SignOfLife& alive) {
  PageSender sender(channel, read, alive);
  for (const Area& area : areas) {
    const bool shared = (area.flags & Area::kWasShared) != 0;
    if ((area.flags & (Area::kDroppable | Area::kStaysHome)) != 0) continue;
    if (shared && area.kind == AreaKind::kContent) continue;
    // The page map does not tell which pages of shared memory are the process's own.
    std::vector<ForeignRange> own{area.range};
    if (!shared) {
      DROVER_TRY(own, pages.pages_with_own_content(area.range));
    }
    const bool begins_as_zeros = !shared && area.kind != AreaKind::kContent;
    for (const ForeignRange& range : own)
      DROVER_CHECK(sender.send_range(range, begins_as_zeros ? zeros : ZeroPages::kCompressed));
  }
  for (const ForeignRange& range : also)
    DROVER_CHECK(sender.send_range(range, ZeroPages::kCompressed));
  return sender.sent();
}

Error why_not_sent(SecureChannel& guest, const Error& noticed) {
  const auto said = guest.receive();
  const bool gave_up = said && *said && (*said)->type == type(FrameType::kFailed);
  return gave_up ? failure_of(**said) : noticed;
}

std::uint64_t size_of_pages(ByteView frame) {
  WireReader r(frame);
  const auto head = r.record<PagesHead>();
  const ByteView data = r.raw(r.remaining());
  if (head.address % kPageSize != kCompressedPages) return data.size();
  return std::min<std::uint64_t>(ZSTD_getFrameContentSize(data.data(), data.size()), kPiece);
}

Result<std::uint64_t> receive_pages(const WritePages& write, const std::vector<Area>& allowed,
                                    ByteView frame) {
  WireReader r(frame);
  auto head = r.record<PagesHead>();
  ByteView data = r.raw(r.remaining());
  if (head.address % kPageSize == kCompressedPages) {
    head.address -= kCompressedPages;
    data = decompressed(data);
  }
  if (r.failed() || data.empty() || data.size() % kPageSize != 0 || head.address % kPageSize != 0 ||
      head.address + data.size() < head.address) {
    return malformed("pages: malformed message");
  }
  const ForeignAddress start(head.address);
  if (!covered(allowed, {start, start + data.size()})) {
    return malformed("pages: outside the process's memory");
  }
  DROVER_CHECK(write(start, data));
  return data.size();
}

Result<std::uint64_t> receive_pages(const ForeignMemory& memory, const std::vector<Area>& allowed,
                                    ByteView frame) {
  return receive_pages([&](ForeignAddress at, ByteView pages) { return memory.write(at, pages); },
                       allowed, frame);
}

}  // namespace drover

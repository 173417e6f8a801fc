#include "migrate/image/page_stream.h"

#include <zstd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <memory>

namespace drover {
namespace {

constexpr int kLevel = 1;
/// After so many bytes without a frame, pages are sent as they are.
constexpr std::uint64_t kMostUnsaid = std::uint64_t{256} << 20;

bool is_zero(ByteView page) {
  static constexpr std::array<std::byte, kPageSize> kZeros{};
  return std::memcmp(page.data(), kZeros.data(), kPageSize) == 0;
}

/// Valid until the next call; empty if they are not what they claim.
ByteView decompressed(ByteView data) {
  thread_local const std::unique_ptr<ZSTD_DCtx, decltype(&ZSTD_freeDCtx)> context(ZSTD_createDCtx(),
                                                                                  ZSTD_freeDCtx);
  thread_local Bytes pages(kPagesAtOnce);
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

// In runs of pages that are all zero, or all not.
Status PageSender::send(ForeignAddress at, ByteView pages, ZeroPages zeros) {
  if (owes_sign_of_life()) return send_run(at, pages, /*compress=*/false);
  const bool link_is_limit = pacer_.is_behind();
  while (!pages.empty()) {
    const bool are_zero = is_zero(pages);
    std::size_t size = kPageSize;
    while (size < pages.size() && is_zero(pages.subspan(size)) == are_zero) size += kPageSize;
    if (are_zero && zeros == ZeroPages::kLeftOut) {
      count_as_saved(size);
      count_as_unchanged(size);
    } else {
      DROVER_CHECK(send_run(at, pages.first(size), are_zero || link_is_limit));
    }
    at = at + size;
    pages = pages.subspan(size);
  }
  return {};
}

void PageSender::count_as_saved(std::uint64_t bytes) {
  bytes_ += bytes;
  saved_ += bytes;
}

bool PageSender::owes_sign_of_life() const { return unsaid_ >= kMostUnsaid; }

Status PageSender::send_run(ForeignAddress at, ByteView pages, bool compress) {
  const ByteView smaller =
      compress && channel_->protocol() >= kFirstWithCompression ? compressed(pages) : ByteView();
  const PagesHead head{at.value() + (smaller.empty() ? 0 : kCompressedPages)};
  const ByteView data = smaller.empty() ? pages : smaller;
  bytes_ += pages.size();
  saved_ += pages.size() - data.size();
  unsaid_ = 0;
  return channel_->send_soon(type(FrameType::kPages), std::as_bytes(std::span(&head, 1)), data);
}

/// Empty if they get no smaller, or there is no memory to try.
ByteView PageSender::compressed(ByteView pages) {
  if (!context_) context_.reset(ZSTD_createCCtx());
  if (!context_) return {};
  compressed_.resize(ZSTD_compressBound(kPagesAtOnce));
  const std::size_t size = ZSTD_compressCCtx(context_.get(), compressed_.data(), compressed_.size(),
                                             pages.data(), pages.size(), kLevel);
  if (ZSTD_isError(size) != 0 || size >= pages.size()) return {};
  return std::span(compressed_).first(size);
}

void PageSender::FreeContext::operator()(ZSTD_CCtx* context) const { ZSTD_freeCCtx(context); }

std::uint64_t size_of_pages(ByteView frame) {
  WireReader r(frame);
  const auto head = r.record<PagesHead>();
  const ByteView data = r.raw(r.remaining());
  if (head.address % kPageSize != kCompressedPages) return data.size();
  return std::min<std::uint64_t>(ZSTD_getFrameContentSize(data.data(), data.size()), kPagesAtOnce);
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

}  // namespace drover

#include "migrate/guest/contents/hosted_base.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <thread>

#include "common/keepalive.h"
#include "common/process/memory/huge_pages.h"
#include "migrate/image/base_mappings.h"
#include "migrate/image/capture.h"
#include "migrate/image/stage.h"
#include "migrate/lease.h"

namespace drover {
namespace {

Status read_base_at(const OwnedFd& file, std::uint64_t offset, std::span<std::byte> into) {
  errno = EIO;  // of a short read
  if (pread(file.get(), into.data(), into.size(), static_cast<off_t>(offset)) == std::ssize(into))
    return {};
  return errno_error("read the memory of its siblings");
}

Status write_base_at(const OwnedFd& file, std::uint64_t offset, ByteView data) {
  errno = ENOMEM;  // of a short write
  if (pwrite(file.get(), data.data(), data.size(), static_cast<off_t>(offset)) == std::ssize(data))
    return {};
  return errno_error("keep the memory for its siblings");
}

bool may_be_of_file(const Area& area) {
  return Stage::can_take(area) && area.protection == (PROT_READ | PROT_WRITE) &&
         (area.flags & ~(Stage::kFlags | Area::kDontDump)) == 0;
}

}  // namespace

// The sibling that is waited for has the link to itself meanwhile, and waits for nobody.
Status HostedBase::on_offer(const BaseOffer& offer, SecureChannel& home) {
  if (std::exchange(offer_, offer)) return malformed("duplicate offer of pages");
  FamilyFound found = store_->find_family(offer.base);
  std::chrono::nanoseconds beaten{};
  for (const auto began = std::chrono::steady_clock::now(); found.claim == Claim::kAnothers;) {
    const auto waited = std::chrono::steady_clock::now() - began;
    if (waited > offer.patience()) break;
    if (waited - beaten >= kHeartbeatPeriod) {
      DROVER_CHECK(home.send(type(FrameType::kHeartbeat), {}));
      beaten = waited;
    }
    keep_alive();
    std::this_thread::sleep_for(pause_of_waiter(waited));
    DROVER_TRY(const std::optional<Frame> early, home.receive());
    if (early) return malformed("unexpected message after an offer of pages");
    found = store_->find_family(offer.base);
  }
  is_filling_ = found.claim == Claim::kOurs;
  if (is_filling_) {
    DROVER_TRY(file_, make_memory_file(0, kNameOfBase));
  } else if (found.memory) {
    DROVER_CHECK(take_found(std::move(found.memory)));
  }
  return home.send(type(FrameType::kBaseHeld), BaseHeld{is_filling_, index_}.encode());
}

Status HostedBase::take_found(OwnedFd file) {
  constexpr std::uint64_t kLargestIndex = (PageIndex::kMostRuns + 1) * sizeof(PageIndex::Run);
  std::uint64_t index_at = 0;
  const auto index_end =
      static_cast<std::uint64_t>(lseek(file.get(), 0, SEEK_END)) - sizeof index_at;
  DROVER_CHECK(read_base_at(file, index_end, std::as_writable_bytes(std::span(&index_at, 1))));
  if (index_end - index_at > kLargestIndex) return malformed("index of pages: too large");
  Bytes encoded(index_end - index_at);
  DROVER_CHECK(read_base_at(file, index_at, encoded));
  WireReader in(encoded);
  DROVER_TRY(index_, PageIndex::decode(in));
  if (index_.end() > index_at) return malformed("index of pages: beyond its file");
  file_ = std::move(file);
  return {};
}

Status HostedBase::on_range(ForeignRange pages) {
  if (is_filling_ && index_.can_append(pages)) index_.append(pages, kHugePageSize);
  if (rounds_ != 1 || !is_page_range(pages) || !index_.offset_of(pages))
    return malformed("unexpected pages of its siblings in the image");
  return {};
}

Status HostedBase::write(ForeignAddress at, ByteView pages) {
  const auto offset = index_.offset_of({at, at + pages.size()});
  if (!is_filling_ || !offset) return malformed("unexpected pages of its siblings in the image");
  return write_base_at(file_, *offset, pages);
}

Result<bool> HostedBase::end_round() {
  if (!offer_ || rounds_ > 1 || ++rounds_ == 1) return false;
  if (std::exchange(is_filling_, false)) DROVER_CHECK(keep());
  return true;
}

// Pages of zeros have not come, and are holes.
Status HostedBase::keep() {
  WireWriter tail;
  index_.encode(tail);
  tail.number(index_.end());
  DROVER_CHECK(write_base_at(file_, index_.end(), tail.data()));
  make_pages_huge();
  DROVER_TRY(file_, seal_memory_file(std::move(file_)));
  store_->keep_family(offer_->base, file_);
  return {};
}

// Anonymous memory of this size would be in huge pages, or could be. MADV_COLLAPSE (Linux 6.1) does
// not depend on shmem_enabled (madvise(2)), and if it fails the pages only stay small.
void HostedBase::make_pages_huge() const {
  constexpr int kMadvCollapse = 25;
  constexpr std::uint64_t kAtOnce = 32 * kHugePageSize;
  for (const ForeignRange& range : mappable().ranges()) {
    const std::uint64_t begin = index_.offset_of(range).value_or(0);
    const std::uint64_t end = (begin + range.size()) / kHugePageSize * kHugePageSize;
    for (auto at = (begin + kHugePageSize - 1) / kHugePageSize * kHugePageSize; at < end;
         at += kAtOnce) {
      // The kernel need not align a mapping of a file.
      const std::uint64_t size = std::min(kAtOnce, end - at), room = size + kHugePageSize;
      void* const reserved = mmap(nullptr, room, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
      if (reserved == MAP_FAILED) return;
      void* start = reserved;
      std::size_t left = room;
      std::align(kHugePageSize, size, start, left);
      if (mmap(start, size, PROT_READ, MAP_SHARED | MAP_FIXED, file_.get(),
               static_cast<off_t>(at)) == start)
        madvise(start, size, kMadvCollapse);
      munmap(reserved, room);
      keep_alive();
    }
  }
}

Status HostedBase::read(ForeignAddress at, std::span<std::byte> into) const {
  const auto offset = index_.offset_of({at, at + into.size()});
  if (!offset) return malformed("unexpected unchanged pages in the image");
  return read_base_at(file_, *offset, into);
}

PageSet HostedBase::mappable() const {
  PageSet large;
  for (const PageIndex::Run& run : index_.runs())
    if (offer_ && offer_->may_map != 0 && run.range.size() >= kLeastMappedBytes)
      large.add(run.range);
  return large;
}

std::vector<Area> HostedBase::parts_to_map(const std::vector<Area>& areas, const PageSet& unchanged,
                                           const PageSet& changed) const {
  PageSet present = unchanged;
  present.add(changed);
  std::vector<Area> parts;
  for (const ForeignRange& run : mappable().ranges()) {
    for (const ForeignRange& whole : present.within(run)) {
      for (Area part : overlapping(areas, whole)) {
        part.range = {std::max(part.range.start, whole.start), std::min(part.range.end, whole.end)};
        const std::uint64_t saved = PageSet(unchanged.within(part.range)).bytes();
        if (!may_be_of_file(part) || saved < std::max(kLeastMappedBytes, part.range.size() / 2))
          continue;
        part.content_offset = index_.offset_of(part.range).value_or(0);
        parts.push_back(part);
      }
    }
  }
  return parts;
}

}  // namespace drover

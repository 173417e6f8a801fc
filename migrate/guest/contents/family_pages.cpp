#include "migrate/guest/contents/family_pages.h"

#include <unistd.h>

#include <thread>

#include "common/keepalive.h"

namespace drover {
namespace {

bool read_at(const OwnedFd& file, std::uint64_t offset, std::span<std::byte> into) {
  return pread(file.get(), into.data(), into.size(), static_cast<off_t>(offset)) ==
         std::ssize(into);
}

}  // namespace

// The sibling that is waited for has the link to itself meanwhile, and waits for nobody.
Status FamilyPages::on_offer(const FamilyOffer& offer, SecureChannel& home) {
  constexpr std::chrono::milliseconds kBetweenLooks{10}, kLongestWait{15'000};
  if (offer.bytes > FamilyOffer::kMostBytes || memory_) return malformed("invalid offer of pages");
  offer_ = offer;
  FamilyFound found = store_->find_family(offer.family, offer.bytes);
  for (const auto due = std::chrono::steady_clock::now() + kLongestWait;
       found.claim == Claim::kAnothers && std::chrono::steady_clock::now() < due;) {
    keep_alive();
    std::this_thread::sleep_for(kBetweenLooks);
    found = store_->find_family(offer.family, offer.bytes);
  }
  is_first_ = found.claim == Claim::kOurs;
  if (is_first_) {
    DROVER_TRY(memory_, make_memory_file(0));
    return {};
  }
  memory_ = std::move(found.memory);
  return memory_ ? tell_digests(home) : Status{};
}

Status FamilyPages::read(ForeignAddress at, std::span<std::byte> into) const {
  for (; !into.empty(); into = into.subspan(kPageSize), at = at + kPageSize) {
    const auto found = offsets_.find(at.value());
    if (found == offsets_.end() || !read_at(memory_, found->second, into.first(kPageSize)))
      return malformed("unexpected unchanged pages in the image");
  }
  return {};
}

// What cannot be written is left out: the next run takes its place.
void FamilyPages::note(ForeignAddress at, ByteView pages) {
  const ForeignRange range{at, at + pages.size()};
  if (!is_first_ || written_ + sizeof range + pages.size() > offer_.bytes) return;
  const auto offset = static_cast<off_t>(written_);
  if (pwrite(memory_.get(), pages.data(), pages.size(), offset + off_t{sizeof range}) ==
          std::ssize(pages) &&
      pwrite(memory_.get(), &range, sizeof range, offset) == sizeof range)
    written_ += sizeof range + pages.size();
}

void FamilyPages::end_round() {
  if (written_ > 0) end();
}

// An empty copy ends the claim, too.
void FamilyPages::end() {
  if (is_first_ && ftruncate(memory_.get(), static_cast<off_t>(written_)) == 0) {
    if (const auto sealed = seal_memory_file(std::move(memory_)))
      store_->keep_family(offer_.family, *sealed);
  }
  *this = FamilyPages(*store_);
}

// A page that came twice counts as it came first.
Status FamilyPages::tell_digests(SecureChannel& home) {
  Bytes page(kPageSize);
  ForeignRange range;
  for (std::uint64_t offset = 0;
       read_at(memory_, offset, std::as_writable_bytes(std::span(&range, 1))); keep_alive()) {
    offset += sizeof range;
    if (!is_page_range(range) || range.size() > FamilyOffer::kMostBytes) break;
    HeldPages held{range.start, {}};
    for (auto at = range.start; at < range.end; at = at + kPageSize, offset += kPageSize) {
      if (!read_at(memory_, offsets_.try_emplace(at.value(), offset).first->second, page))
        return {};
      held.digests.push_back(digest_of_page(page));
    }
    DROVER_CHECK(home.send_soon(type(FrameType::kHeldPages), held.encode()));
  }
  return {};
}

}  // namespace drover

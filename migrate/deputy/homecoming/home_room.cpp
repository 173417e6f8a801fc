#include "migrate/deputy/homecoming/home_room.h"

#include <algorithm>

namespace drover {
namespace {

constexpr std::chrono::milliseconds kBetweenAttempts{500};
/// An attempt that has failed late is followed by a pause of so many times its length.
constexpr int kPausePerAttempt = 4;
/// A process may shrink unreported, and only another image tells. Those take at most a twentieth of
/// a gigabit link.
constexpr std::chrono::seconds kLeastSizeLife{30};
constexpr std::uint64_t kBytesPerSecondOfLife = 5 << 20;
/// Sizes come from another node. No process has more than its address space.
constexpr std::uint64_t kLargestProcessBytes = std::uint64_t{1} << 47;

}  // namespace

void HomeRoom::note_reported_size(std::uint64_t bytes) {
  if (bytes < reported_) seen_ = 0;
  reported_ = std::min(bytes, kLargestProcessBytes);
}

Status HomeRoom::begin(bool may_free_body) {
  began_ = Clock::now();
  if (began_ - seen_at_ > kLeastSizeLife + std::chrono::seconds(seen_ / kBytesPerSecondOfLife))
    seen_ = 0;
  allowed_ = arrived_ = 0;
  // A shortage that showed only as the pages came would do so again.
  const bool has_failed = shortage_.has_value();
  Status fits = size() > 0 || has_failed ? renew() : Status{};
  frees_body_ = may_free_body && (!fits || has_failed);
  if (!frees_body_) return fits;
  claim_->take_from_guest();
  return renew();
}

Status HomeRoom::claim() { return claim_ ? Status{} : renew(); }

Status HomeRoom::expect(std::uint64_t bytes) {
  if (bytes <= size()) return {};
  seen_ = std::min(bytes, kLargestProcessBytes);
  seen_at_ = Clock::now();
  return seen_ <= arrived_ + allowed_ ? Status{} : renew();
}

Status HomeRoom::took(std::uint64_t bytes) {
  arrived_ += bytes;
  allowed_ -= std::min(allowed_, bytes);
  if (bytes == 0 || allowed_ > 0) return {};
  Status renewed = renew();
  if (!renewed) {
    seen_ = std::max(seen_, std::min(arrived_, anonymous_memory_of(pid_)));
    seen_at_ = Clock::now();
  }
  return renewed;
}

Status HomeRoom::renew() {
  if (!claim_) claim_.emplace(claims_file_, pid_);
  const auto step = claim_->renew(size());
  if (!step) {
    const auto now = Clock::now();
    next_attempt_ = now + kBetweenAttempts + kPausePerAttempt * (now - began_);
    shortage_ = step.error();
    return step.error();
  }
  shortage_.reset();
  allowed_ = *step;
  return {};
}

}  // namespace drover

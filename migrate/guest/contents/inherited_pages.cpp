#include "migrate/guest/contents/inherited_pages.h"

#include <thread>

#include "common/keepalive.h"
#include "migrate/guest/contents/hosted_contents.h"

namespace drover {

std::optional<Frame> InheritedPages::on_offer(const PagesOffer& offer) {
  await_others(offer.key);
  if (const auto found = store_->find(Sharing::kTransient, offer.key); found && *found) {
    Frame frame{type(FrameType::kPages), encode_record(PagesHead{offer.start.value()})};
    frame.payload.resize(sizeof(PagesHead) + PagesOffer::kBytes);
    if (read_hosted_content(**found, 0, std::span(frame.payload).last(PagesOffer::kBytes)))
      return frame;
  }
  if (!shares_) return std::nullopt;
  if (auto filling = store_->fill(Sharing::kTransient, offer.key, PagesOffer::kBytes))
    filling_ = *std::move(filling);
  wanted_ = offer.range();
  return std::nullopt;
}

void InheritedPages::note(ForeignAddress at, ByteView pages) {
  if (!filling_) return;
  const bool is_taken = wanted_.contains(at) && filling_->write(at - wanted_.start, pages);
  if (!is_taken || at + pages.size() == wanted_.end) end_offer();
}

void InheritedPages::end_offer() {
  if (filling_ && !std::exchange(filling_, nullptr)->finish()) shares_ = false;
}

// Nobody waits while it has a claim to other pages, so no two wait for each other.
void InheritedPages::await_others(const ContentKey& key) {
  constexpr std::chrono::milliseconds kBetweenClaims{5}, kLongest{2000};
  const auto deadline = std::chrono::steady_clock::now() + kLongest;
  while (shares_ && store_->claim(Sharing::kTransient, key) == Claim::kAnothers) {
    keep_alive();
    std::this_thread::sleep_for(kBetweenClaims);
    shares_ = std::chrono::steady_clock::now() < deadline;
  }
}

}  // namespace drover

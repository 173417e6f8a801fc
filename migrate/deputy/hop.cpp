#include "migrate/deputy/hop.h"

#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <utility>

namespace drover {
namespace {

constexpr std::chrono::minutes kHopPatience{10};
/// For an image that may be on its way from a guest that is lost: until the target says that it
/// takes it, and from one such word to the next.
constexpr std::chrono::seconds kFirstSignPatience{1};
constexpr std::chrono::seconds kNextSignPatience{3};
/// For the source's answer when the target has the image already; the target waits for the commit
/// (see Guest::await_commit).
constexpr std::chrono::seconds kHopLastWordsPatience{1};

}  // namespace

Status Hop::open(SecureChannel target, std::uint32_t protocol_of_source) {
  target_.emplace(std::move(target));
  DROVER_CHECK(trace().step("deputy.hop.connected"));
  for_source_.epoch = order_.epoch();
  for_source_.address = order_.source_address();
  for_source_.protocol_between = std::min(protocol_of_source, target_->protocol());
  if (order_.source_ticket().size() != for_source_.ticket.size())
    return malformed("invalid source ticket length");
  std::memcpy(for_source_.ticket.data(), order_.source_ticket().data(), for_source_.ticket.size());
  if (getentropy(for_source_.key.data(), for_source_.key.size()) != 0)
    return errno_error("generate a channel key");
  return target_->send(type(FrameType::kHop), for_source_.encode());
}

bool Hop::can_prepare() const {
  return !order_.at_once() && for_source_.protocol_between >= kFirstWithPreCopy;
}

void Hop::begin_pause() {
  paused_at_ = Clock::now();
  deadline_ = paused_at_ + kHopPatience;
}

Result<bool> Hop::hear_target() {
  DROVER_TRY(const std::optional<Frame> answer, target_->receive());
  if (!answer) return false;
  if (answer->type == type(FrameType::kFailed)) return failure_of(*answer);
  if (answer->type == type(FrameType::kReady)) {
    if (ready_ || paused_at_ == Clock::time_point())
      return malformed("unexpected reply from the guest supervisor");
    ready_ = true;
    deadline_ = Clock::now() + kHopLastWordsPatience;
  } else if (answer->type == type(FrameType::kHeartbeat) && source_lost_) {
    const auto next_sign = std::min(paused_at_ + kHopPatience, Clock::now() + kNextSignPatience);
    deadline_ = std::max(deadline_, next_sign);
  }
  return true;
}

void Hop::lose_source(const Error& why, bool answer_due) {
  source_lost_ = why;
  if (answer_due) deadline_ = std::min(deadline_, Clock::now() + kFirstSignPatience);
}

// What the source has said of the program comes before its answer.
Result<bool> Hop::is_ready(bool answer_due) const {
  const bool is_late = Clock::now() >= deadline_;
  if (ready_) return source_lost_ || !answer_due || is_late;
  if (is_late) return source_lost_.value_or(unreachable("timed out waiting for the image"));
  return false;
}

}  // namespace drover

#include "migrate/image/family_offer.h"

#include "common/keepalive.h"
#include "migrate/process_status.h"
#include "migrate/process_tree.h"

namespace drover {

std::optional<FamilyOffer> family_offer_of(pid_t pid, const std::vector<MemoryArea>& areas) {
  const std::uint64_t bytes = PreCopy::bytes_of(areas);
  std::uint64_t shared = 0;
  for (const MemoryArea& area : areas) shared += PreCopy::can_take(area) ? area.with_others : 0;
  if (bytes > FamilyOffer::kMostBytes || shared < bytes / 2) return std::nullopt;
  const auto process = read_process(pid);
  const auto parent = process ? read_process(process->parent) : process;
  if (!parent || children_of(parent->pid).size() < 2) return std::nullopt;
  const std::array<std::uint64_t, 2> name{static_cast<std::uint64_t>(parent->pid),
                                          parent->start_ticks};
  return FamilyOffer{sha256(std::as_bytes(std::span(name))), bytes};
}

Result<PageDigests> offer_family(SecureChannel& node, const FamilyOffer& offer,
                                 const SignOfLife& meanwhile) {
  constexpr std::chrono::milliseconds kBetweenSigns{20};
  constexpr std::chrono::seconds kPatience{30};
  DROVER_CHECK(node.send(type(FrameType::kOfferPages), encode_record(offer)));
  PageDigests held;
  for (const auto due = std::chrono::steady_clock::now() + kPatience;
       std::chrono::steady_clock::now() < due;) {
    keep_alive();
    DROVER_CHECK(meanwhile());
    const auto frame = node.receive_within(kBetweenSigns);
    if (!frame && frame.error().code == ETIMEDOUT) continue;
    if (!frame) return frame.error();
    if (frame->type == type(FrameType::kWantPages)) return held;
    if (frame->type == type(FrameType::kFailed)) return failure_of(*frame);
    if (frame->type != type(FrameType::kHeldPages))
      return malformed("unexpected reply to an offer of pages");
    DROVER_TRY(const HeldPages pages, HeldPages::decode(frame->payload));
    if (held.size() + pages.digests.size() > FamilyOffer::kMostBytes / kPageSize)
      return malformed("held pages: too many");
    for (std::size_t i = 0; i < pages.digests.size(); ++i)
      held[pages.start.value() + i * kPageSize] = pages.digests[i];
  }
  return Error{ETIMEDOUT, "wait for the reply to an offer of pages"};
}

}  // namespace drover

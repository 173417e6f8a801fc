#include "migrate/migrated/guests/guest_memory.h"

#include <algorithm>
#include <numeric>

namespace drover {
namespace {

/// 4 %, at which loadd calls a node short of memory unless it is told otherwise.
constexpr std::uint64_t kTotalPerReserve = 25;
/// What a program fills in the tenth of a second that a recall may take.
constexpr std::uint64_t kLeastReserveBytes = 256 << 20;
constexpr std::uint64_t kFastestBytesPerMs = 4 << 20;
constexpr std::uint64_t kSoonestCheckMs = 20;
constexpr std::uint64_t kLatestCheckMs = 1000;
/// Less is not growth, but what any program's memory varies by.
constexpr std::uint64_t kLeastGrowthBytes = 4 << 20;
/// A smaller guest is no relief by leaving.
constexpr std::uint64_t kLeastReliefBytes = 16 << 20;
/// The limit is near if this part of the reserve is left, or less than so many checks may take.
constexpr std::uint64_t kReservePerMargin = 8;
constexpr std::uint64_t kChecksOfMargin = 2;

}  // namespace

std::uint64_t NodeMemory::reserve() const {
  return std::max(total / kTotalPerReserve, std::min(kLeastReserveBytes, total / 4));
}

std::uint64_t NodeMemory::guests_limit(std::uint64_t used) const {
  return used + available - reserve() / 4;
}

std::chrono::milliseconds NodeMemory::next_check() const {
  const std::uint64_t spare = is_short() ? 0 : available - reserve();
  return std::chrono::milliseconds(
      std::clamp(spare / kFastestBytesPerMs, kSoonestCheckMs, kLatestCheckMs));
}

// Of one that was asked for, `bytes` is the most that it has had.
bool GuestMemory::grows() const {
  return grown > kLeastGrowthBytes || (!asked && bytes > bytes_before + kLeastGrowthBytes);
}

std::vector<std::size_t> guests_to_send_home(const NodeMemory& node,
                                             const std::vector<GuestMemory>& guests) {
  const auto goes_anyway = [&](std::size_t i) {
    return guests[i].asked || guests[i].bytes > guests[i].bytes_before + kLeastGrowthBytes;
  };
  std::vector<std::size_t> order(guests.size());
  std::iota(order.begin(), order.end(), 0);
  std::ranges::sort(order, [&](std::size_t one, std::size_t other) {
    if (goes_anyway(one) != goes_anyway(other)) return goes_anyway(one);
    return guests[one].bytes > guests[other].bytes;
  });
  std::vector<std::size_t> chosen;
  std::uint64_t available = node.available;
  for (const std::size_t i : order) {
    if (guests[i].bytes < kLeastReliefBytes) continue;
    if (!goes_anyway(i) && available >= node.reserve()) break;
    chosen.push_back(i);
    if (!guests[i].refused) available += guests[i].bytes;
  }
  return chosen;
}

std::optional<std::size_t> guest_to_kill(const NodeMemory& node, std::uint64_t headroom,
                                         const std::vector<GuestMemory>& guests) {
  std::optional<std::size_t> grower;
  std::uint64_t steps = 0;
  std::uint64_t largest = 0;
  for (std::size_t i = 0; i < guests.size(); ++i) {
    largest = std::max(largest, guests[i].bytes);
    steps += guests[i].step;
    if (guests[i].step == 0 || guests[i].grown <= kLeastGrowthBytes) continue;
    if (!grower || guests[i].grown > guests[*grower].grown) grower = i;
  }
  const std::uint64_t margin =
      std::max(node.reserve() / kReservePerMargin, kChecksOfMargin * steps);
  if (!grower || headroom > margin || guests[*grower].bytes == largest) return std::nullopt;
  return grower;
}

}  // namespace drover

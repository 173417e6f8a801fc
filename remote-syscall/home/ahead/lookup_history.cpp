#include "remote-syscall/home/ahead/lookup_history.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <numeric>
#include <string_view>
#include <utility>

#include "common/clock.h"

namespace drover {
namespace {

struct OrderSlot {
  std::uint64_t program = 0;
  std::int64_t saved_ns = 0;
  std::uint64_t size = 0;
  std::uint64_t check = 0;  ///< tells an order that two have written at once
};
using OrderSlots = std::array<OrderSlot, 64>;

constexpr std::size_t kOrderBytes = 256 << 10;
constexpr std::size_t kOrdersOfProgram = 6;
constexpr off_t kOrderTableSize = sizeof(OrderSlots) + std::tuple_size_v<OrderSlots> * kOrderBytes;
/// A run that is foreseen but for so few lookups, such as those of its input, is not remembered.
constexpr std::size_t kLeastUnforeseen = 12;

off_t offset_of_order(std::size_t slot) {
  return static_cast<off_t>(sizeof(OrderSlots) + slot * kOrderBytes);
}

std::uint64_t check_of_order(std::uint64_t program, ByteView order) {
  return program ^
         std::hash<std::string_view>()({reinterpret_cast<const char*>(order.data()), order.size()});
}

/// The newest first.
std::vector<std::size_t> slots_by_age(const OwnedFd& table, OrderSlots& slots) {
  if (!table || pread(table.get(), &slots, sizeof slots, 0) < 0) return {};
  std::vector<std::size_t> all(slots.size());
  std::iota(all.begin(), all.end(), 0);
  std::ranges::stable_sort(all, std::greater{}, [&](std::size_t i) { return slots[i].saved_ns; });
  return all;
}

std::optional<LookupOrder> read_order(const OwnedFd& table, const OrderSlots& slots,
                                      std::size_t i) {
  Bytes saved(std::min(slots[i].size, kOrderBytes));
  if (pread(table.get(), saved.data(), saved.size(), offset_of_order(i)) <= 0 ||
      check_of_order(slots[i].program, saved) != slots[i].check) {
    return std::nullopt;
  }
  auto order = LookupOrder::decode(saved);
  return order ? std::optional(*std::move(order)) : std::nullopt;
}

}  // namespace

void LookupOrder::append(const Lookup& lookup) {
  if (sequence_.size() == kMostLength || lookups_.size() == kMostLookups) return;
  const auto [known, is_new] =
      numbers_.try_emplace(lookup, static_cast<std::uint16_t>(lookups_.size()));
  if (is_new) lookups_.push_back(&known->first);
  sequence_.push_back(known->second);
}

void LookupOrder::append_missing(const LookupOrder& other) {
  constexpr std::size_t kLongestGap = 64;  // a compiler's search for one header
  std::vector<bool> is_missing;
  is_missing.reserve(other.lookups_.size());
  for (const Lookup* lookup : other.lookups_) is_missing.push_back(!numbers_.contains(*lookup));
  for (std::size_t position = 0, next = 0; position < other.size(); ++position) {
    if (!is_missing[other.sequence_[position]]) continue;
    if (position - next > kLongestGap) next = position;
    while (next <= position) append(other.at(next++));
  }
}

bool LookupOrder::resembles(const LookupOrder& other) const {
  const auto shared = static_cast<std::size_t>(std::ranges::count_if(
      lookups_, [&](const Lookup* lookup) { return other.numbers_.contains(*lookup); }));
  return 2 * shared >= std::min(lookups_.size(), other.lookups_.size());
}

std::optional<std::size_t> LookupOrder::find(const Lookup& lookup, std::size_t from) const {
  const auto known = numbers_.find(lookup);
  if (known == numbers_.end()) return std::nullopt;
  const auto rest = sequence_.begin() + static_cast<std::ptrdiff_t>(std::min(from, size()));
  auto found = std::find(rest, sequence_.end(), known->second);
  if (found == sequence_.end()) found = std::find(sequence_.begin(), rest, known->second);
  return found - sequence_.begin();
}

// A lookup follows its number where that stands first, with its path as far as it differs from the
// one before.
Bytes LookupOrder::encode(std::size_t most_bytes) const {
  WireWriter w;
  std::size_t told = 0;
  std::string_view before;
  for (const std::uint16_t number : sequence_) {
    if (w.data().size() + 2 * Lookup::kMostPath > most_bytes) break;
    w.number(number);
    if (number < told) continue;
    const Lookup& lookup = *lookups_[told++];
    const auto same = std::ranges::mismatch(before, lookup.path).in1 - before.begin();
    w.number(lookup.kind);
    w.number(lookup.flags);
    w.number(static_cast<std::uint16_t>(lookup.mask));
    w.number(static_cast<std::uint16_t>(same));
    before = lookup.path;
    w.text(before.substr(static_cast<std::size_t>(same)));
  }
  return w.take();
}

Result<LookupOrder> LookupOrder::decode(ByteView data) {
  WireReader r(data);
  LookupOrder order;
  Lookup lookup;
  while (r.remaining() > 0 && !r.failed()) {
    const auto number = r.number<std::uint16_t>();
    if (number < order.lookups_.size()) {
      order.sequence_.push_back(number);
      continue;
    }
    lookup.kind = r.number<Lookup::Kind>();
    lookup.flags = r.number<std::uint32_t>();
    lookup.mask = r.number<std::uint16_t>();
    lookup.path.resize(r.number<std::uint16_t>());
    lookup.path += r.text(Lookup::kMostPath);
    if (!lookup.is_valid()) return malformed("lookup order: invalid lookup");
    order.append(lookup);
  }
  DROVER_CHECK(r.finish("lookup order"));
  return order;
}

Result<OwnedFd> OrderTable::make() {
  OwnedFd table(memfd_create("drover-lookups", MFD_CLOEXEC | MFD_ALLOW_SEALING));
  if (!table || ftruncate(table.get(), kOrderTableSize) != 0 ||
      fcntl(table.get(), F_ADD_SEALS, F_SEAL_GROW | F_SEAL_SHRINK | F_SEAL_SEAL) != 0) {
    return errno_error("create the lookup table");
  }
  return table;
}

// An order that is copied in part, or while it is written, fails its check.
Status OrderTable::copy(const OwnedFd& from, const OwnedFd& to) {
  OrderSlots slots{};
  for (const std::size_t i : slots_by_age(from, slots)) {
    Bytes order(std::min(slots[i].size, kOrderBytes));
    if (pread(from.get(), order.data(), order.size(), offset_of_order(i)) < 0 ||
        pwrite(to.get(), order.data(), order.size(), offset_of_order(i)) < 0)
      return errno_error("copy the lookup table");
    // Or a damaged slot, or one from before the clock was set back, would never be reused.
    slots[i].saved_ns = std::min(slots[i].saved_ns, now_ns(CLOCK_REALTIME));
  }
  if (pwrite(to.get(), &slots, sizeof slots, 0) < 0) return errno_error("copy the lookup table");
  return {};
}

OrderTable::OrderTable(OwnedFd table) {
  struct stat status {};
  if (fstat(table.get(), &status) == 0 && status.st_size == kOrderTableSize)
    table_ = std::move(table);
}

std::vector<LookupOrder> OrderTable::load(std::uint64_t program) const {
  std::vector<LookupOrder> orders;
  OrderSlots slots{};
  for (const std::size_t i : slots_by_age(table_, slots)) {
    if (slots[i].program != program) continue;
    if (auto order = read_order(table_, slots, i)) orders.push_back(*std::move(order));
  }
  return orders;
}

// If it fails, the next run asks home more often.
void OrderTable::save(std::uint64_t program, const LookupOrder& order) {
  OrderSlots slots{};
  const std::vector<std::size_t> all = slots_by_age(table_, slots);
  if (all.empty()) return;
  std::vector<std::size_t> its = all;
  std::erase_if(its, [&](std::size_t i) { return slots[i].program != program; });
  std::size_t chosen = its.size() < kOrdersOfProgram ? all.back() : its.back();
  LookupOrder merged;
  merged.append_missing(order);
  for (const std::size_t i : its) {
    const auto earlier = read_order(table_, slots, i);
    if (!earlier || !order.resembles(*earlier)) continue;
    merged.append_missing(*earlier);
    chosen = i;
    break;
  }
  const Bytes saved = merged.encode(kOrderBytes);
  const OrderSlot slot{program, now_ns(CLOCK_REALTIME), saved.size(),
                       check_of_order(program, saved)};
  if (pwrite(table_.get(), saved.data(), saved.size(), offset_of_order(chosen)) < 0) return;
  [[maybe_unused]] const ssize_t written =
      pwrite(table_.get(), &slot, sizeof slot, static_cast<off_t>(chosen * sizeof slot));
}

LookupHistory::LookupHistory(OrderTable table, std::uint64_t program)
    : table_(std::move(table)), program_(program), orders_(table_.load(program)) {
  orders_.emplace_back();
}

LookupHistory::~LookupHistory() {
  if (unforeseen_ >= kLeastUnforeseen) table_.save(program_, orders_.back());
}

bool LookupHistory::predict(const Lookup& lookup, const Taker& take) {
  const std::optional<Place> found = find(lookup);
  if (!found) {
    ++unforeseen_;
    return false;
  }
  // Many jumps cost as much as new lookups, and the next run is spared them as well.
  if (found->order != followed_.order || found->position < followed_.position) ++unforeseen_;
  followed_ = *found;
  const LookupOrder& order = orders_[found->order];
  for (std::size_t next = found->position + 1; next < order.size(); ++next)
    if (!take(order.at(next), {found->order, next})) break;
  return true;
}

// An earlier run knows what follows; this one only what did.
std::optional<LookupHistory::Place> LookupHistory::find(const Lookup& lookup) const {
  const auto find_in = [&](std::size_t order) -> std::optional<Place> {
    const auto position =
        orders_[order].find(lookup, order == followed_.order ? followed_.position : 0);
    return position ? std::optional(Place{order, *position}) : std::nullopt;
  };
  std::optional<Place> found;
  if (followed_.order + 1 < orders_.size()) found = find_in(followed_.order);
  for (std::size_t order = 0; !found && order < orders_.size(); ++order) found = find_in(order);
  return found;
}

void LookupHistory::note(const Lookup& lookup, std::optional<Place> predicted) {
  orders_.back().append(lookup);
  if (predicted && predicted->order == followed_.order) followed_ = *predicted;
}

void LookupHistory::save_if_grown() {
  if (unforeseen_ < kLeastUnforeseen + unforeseen_saved_ + unforeseen_saved_ / 4) return;
  unforeseen_saved_ = unforeseen_;
  // An order that is full has nothing new, and each load would leave the heap larger.
  if (length_saved_ == orders_.back().size()) return;
  LookupOrder own = std::move(orders_.back());
  length_saved_ = own.size();
  orders_.clear();
  orders_ = table_.load(program_);
  table_.save(program_, own);
  orders_.push_back(std::move(own));
  followed_ = {};
}

}  // namespace drover

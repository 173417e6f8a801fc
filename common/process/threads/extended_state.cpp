#include "common/process/threads/extended_state.h"

#include <cpuid.h>

#include <algorithm>
#include <cstring>

#include "common/cpu/features.h"

namespace drover {
namespace {

using Component = StateFormat::Component;

constexpr std::uint64_t kLegacyFeatures = 3;
constexpr std::uint32_t kFirstComponent = 2;
constexpr std::uint32_t kLastComponent = 62;
constexpr std::uint32_t kKeyRights = 9;
/// No access by any key but 0 (init_pkru_value in the kernel's arch/x86/mm/pkeys.c).
constexpr std::uint32_t kDefaultKeyRights = 0x5555'5554;
/// AVX, the bounds of MPX, AVX-512, APX.
constexpr std::uint64_t kSavedByLibrary = 1 << 2 | 1 << 3 | 7 << 5 | 1 << 19;

std::string registers_of(const Component& component) {
  switch (component.number) {
    case 2:
      return "avx";
    case 3:
    case 4:
      return "mpx";
    case 5:
    case 6:
    case 7:
      return "avx512";
    case kKeyRights:
      return "protection keys";
    case 17:
    case 18:
      return "amx";
    case 19:
      return "apx";
    default:
      return "component " + std::to_string(component.number);
  }
}

bool may_be_dropped(const Component& component, ByteView bytes, Toward toward) {
  // XSAVE writes only two registers of this one. In a signal frame the rest is an old stack.
  constexpr std::uint32_t kMpxControl = 4;
  if (component.number == kMpxControl) bytes = bytes.first(std::min<std::size_t>(16, bytes.size()));
  if (std::ranges::all_of(bytes, [](std::byte b) { return b == std::byte{0}; })) return true;
  return component.number == kKeyRights &&
         (toward == Toward::kHome ||
          WireReader(bytes).number<std::uint32_t>() == kDefaultKeyRights);
}

StateFormat ask_cpu_for_format() {
  const auto ask = [](std::uint32_t number) {
    constexpr std::uint32_t kLeaf = 0xD;
    Component told{number};
    std::uint32_t unused = 0;
    __get_cpuid_count(kLeaf, number, &told.size, &told.offset, &unused, &unused);
    return told;
  };
  StateFormat format;
  const std::uint64_t enabled = enabled_state_components();
  if (enabled == 0) return format;
  format.size = ask(0).offset;  // subleaf 0 tells where all that are enabled end
  for (std::uint32_t number = kFirstComponent; number <= kLastComponent; ++number)
    if ((enabled >> number & 1) != 0) format.components.push_back(ask(number));
  return format;
}

}  // namespace

const StateFormat& StateFormat::own() {
  static const StateFormat format = ask_cpu_for_format();
  return format;
}

std::uint64_t StateFormat::features() const {
  std::uint64_t all = kLegacyFeatures;
  for (const Component& component : components) all |= component.bit();
  return all;
}

StateFormat StateFormat::only(std::uint64_t wanted) const {
  StateFormat part{std::min(size, kHeaderEnd), {}};
  for (const Component& component : components) {
    if ((wanted & component.bit()) == 0) continue;
    part.components.push_back(component);
    part.size = std::max(part.size, component.offset + component.size);
  }
  return part;
}

Bytes StateFormat::encode() const {
  WireWriter w;
  w.number(size);
  w.number(static_cast<std::uint32_t>(components.size()));
  for (const Component& component : components) w.record(component);
  return w.take();
}

Result<StateFormat> StateFormat::decode(ByteView data) {
  WireReader r(data);
  StateFormat format;
  format.size = r.number<std::uint32_t>();
  bool possible = format.size == kLegacySize || (format.has_header() && format.size <= kMostSize);
  std::uint32_t least_number = kFirstComponent;
  for (std::uint32_t left = r.count(sizeof(Component)); left > 0 && possible; --left) {
    const Component& c = format.components.emplace_back(r.record<Component>());
    possible = c.number >= least_number && c.number <= kLastComponent && c.offset >= kHeaderEnd &&
               std::uint64_t{c.offset} + c.size <= format.size;
    least_number = c.number + 1;
  }
  if (!possible) return malformed("register format: not valid for any CPU");
  DROVER_CHECK(r.finish("register format"));
  return format;
}

Result<Bytes> translate_state(ByteView state, const StateFormat& from, const StateFormat& to,
                              Toward toward) {
  if (state.size() < from.size) return malformed("its register state does not match its CPU");
  Bytes translated(to.size);
  std::ranges::copy(state.first(StateFormat::kLegacySize), translated.begin());
  std::uint64_t in_use = kLegacyFeatures;
  if (from.has_header()) std::memcpy(&in_use, &state[StateFormat::kLegacySize], sizeof in_use);
  for (const Component& component : from.components) {
    if ((in_use & component.bit()) == 0) continue;
    const ByteView bytes = state.subspan(component.offset, component.size);
    const auto place = std::ranges::find(to.components, component.number, &Component::number);
    if (place != to.components.end()) {
      std::ranges::copy(bytes.first(std::min(component.size, place->size)),
                        translated.begin() + place->offset);
    } else if (!may_be_dropped(component, bytes, toward)) {
      const std::string whose = toward == Toward::kHome ? "the home node's" : "the target's";
      return unmovable("it uses registers that " + whose +
                       " CPU does not have: " + registers_of(component));
    }
  }
  in_use &= from.features() & to.features();
  for (const Component& place : to.only(~from.features()).components) {
    if (place.number != kKeyRights || place.size < sizeof kDefaultKeyRights) continue;
    std::memcpy(&translated[place.offset], &kDefaultKeyRights, sizeof kDefaultKeyRights);
    in_use |= place.bit();
  }
  if (to.has_header()) std::memcpy(&translated[StateFormat::kLegacySize], &in_use, sizeof in_use);
  return translated;
}

Status check_room_for_state(const StateFormat& home, bool home_compacts, const StateFormat& here) {
  if (!home.has_header()) return {};  // by FXSAVE
  const std::uint64_t saved_by_both = home.features() & here.features() & kSavedByLibrary;
  for (const Component& component : here.only(kSavedByLibrary).components) {
    // Compacted, one that is not in use still pushes those behind it back.
    const bool fits =
        home_compacts ? (saved_by_both & component.bit()) != 0 || component.bit() > saved_by_both
                      : std::ranges::find(home.components, component) != home.components.end();
    if (!fits) {
      return refusal("has CPU registers for which programs on the home node reserve no space: " +
                     registers_of(component));
    }
  }
  return {};
}

std::string wider_registers(const StateFormat& home, const StateFormat& here) {
  const StateFormat more =
      here.only(kSavedByLibrary & ~StateFormat::kMpxRegisters & ~home.features());
  return more.components.empty() ? "" : registers_of(more.components.back());
}

}  // namespace drover

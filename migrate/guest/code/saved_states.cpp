#include "migrate/guest/code/saved_states.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/ucontext.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

namespace drover {
namespace {

constexpr std::uint64_t kStateAlignment = 64;
constexpr std::size_t kMostStacks = 64;  // of one thread
constexpr std::size_t kMostFrames = 4096;

/// A mapping for a copy begins with this; the state follows, aligned.
struct RoomHead {
  static constexpr std::uint64_t kMark = 0x6574'6174'7372'7664;
  std::uint64_t mark;
  std::uint64_t size;
};

/// What the kernel notes of a frame's state, in bytes that CPUs leave to software.
struct FrameNote {
  static constexpr std::size_t kOffset = 464;
  std::uint32_t magic;
  std::uint32_t size_with_end;  // which is another magic number
  std::uint64_t features;
  std::uint32_t size;
  std::uint32_t unused;
};

/// The tiles of AMX are only in the frames of who has used them.
StateFormat format_of_frame(const StateFormat& cpu, const FrameNote& note) {
  constexpr std::uint64_t kTiles = 1 << 18;
  return cpu.only(~kTiles | note.features);
}

/// Whether the header of a state is one that XSAVE writes, and has not been written over.
bool has_whole_header(ByteView state, const StateFormat& format) {
  std::array<std::uint64_t, 8> header{};
  std::memcpy(header.data(), &state[StateFormat::kLegacySize], sizeof header);
  header[0] &= ~format.features();
  return header == decltype(header){};
}

class StackTranslation {
 public:
  StackTranslation(Injection& injection, const ForeignMemory& memory, const StateFormat& from,
                   const StateFormat& to, Toward toward)
      : injection_(&injection), memory_(&memory), from_(&from), to_(&to), toward_(toward) {}

  /// A handler may run on another stack than what it has interrupted.
  Status begin_at(ForeignAddress stack_pointer) {
    stacks_ = {stack_pointer};
    for (std::size_t i = 0; i < std::min(stacks_.size(), kMostStacks); ++i)
      DROVER_CHECK(translate_stack(ForeignAddress(stacks_[i].value() & ~std::uint64_t{7})));
    return {};
  }

 private:
  using Words = std::span<const std::uint64_t>;

  Status translate_stack(ForeignAddress start) {
    constexpr std::uint64_t kUserCode = 0x33;
    std::vector<std::uint64_t> stack(kDeepestHandler / 8);
    const std::size_t size =
        memory_->read_as_process(start, std::as_writable_bytes(std::span(stack)));
    const ForeignRange seen{start, start + size};
    // Each word may be the first of a frame's registers, behind which is the address of its state.
    for (std::size_t i = 0; i + NGREG < size / 8; ++i) {
      const Words words = Words(stack).subspan(i);
      const ForeignAddress at = start + i * 8;
      if (at.value() % kStateAlignment == 0) DROVER_CHECK(narrow_header(at, words));
      if ((words[REG_CSGSFS] & 0xffff) != kUserCode) continue;
      DROVER_TRY(const bool is_frame,
                 translate_frame(at + NGREG * 8, ForeignAddress(words[NGREG])));
      const ForeignAddress interrupted(words[REG_RSP]);
      if (is_frame && !seen.contains(interrupted)) stacks_.push_back(interrupted);
    }
    return {};
  }

  /// The header of what XSAVEC has saved names components that are not in use, too, and XRSTOR
  /// faults at those that it does not know. Only those behind all that are in use can be left out:
  /// with others the thread goes home when it faults.
  Status narrow_header(ForeignAddress at, Words words) const {
    constexpr std::uint64_t kCompacted = std::uint64_t{1} << 63;
    constexpr std::uint64_t kVectors = 1 << 1 | 1 << 2 | 7 << 5;
    const std::uint64_t in_use = words[0], named = words[1];
    const std::uint64_t known = named & (kCompacted | to_->features());
    const bool is_header = (named & ~from_->features()) == kCompacted &&
                           (named & kVectors) == (from_->features() & kVectors) &&
                           (in_use & ~(named & to_->features())) == 0 &&
                           std::ranges::count(words.subspan(2, 6), 0U) == 6;
    const std::uint64_t unknown = named & ~known;
    const bool are_last = unknown != 0 && (in_use >> std::countr_zero(unknown)) == 0;
    return is_header && are_last ? memory_->write_record(at + 8, known) : Status{};
  }

  /// `pointer`: where the address `state` stands. False if that is no state of a frame.
  Result<bool> translate_frame(ForeignAddress pointer, ForeignAddress state) {
    if (state.is_null() || state.value() % kStateAlignment != 0) return false;
    const auto note = memory_->read_record<FrameNote>(state + FrameNote::kOffset);
    if (!note || note->magic != FP_XSTATE_MAGIC1) return false;
    const StateFormat was = format_of_frame(*from_, *note);
    if (note->features != was.features() || note->size != was.size) return false;
    const auto end = memory_->read_record<std::uint32_t>(state + was.size);
    Bytes saved(was.size);
    if (!end || *end != FP_XSTATE_MAGIC2 || !memory_->read(state, saved)) return false;
    if (++frames_ > kMostFrames) return unmovable("it is in too many nested signal handlers");

    const StateFormat format = format_of_frame(*to_, *note);
    // A dead frame may seem to hold anything, and QEMU says of AVX and MPX that they are always in
    // use. Toward home, a header that says so is a reason to refuse only from AVX-512 on.
    const std::uint64_t guarded = ~std::uint64_t{0} << (toward_ == Toward::kHome ? 5 : 0);
    const StateFormat trusted =
        was.only(format.features() | (has_whole_header(saved, was) ? guarded : 0));
    DROVER_TRY(Bytes copy, translate_state(saved, trusted, format, toward_));
    const FrameNote new_note{format.has_header() ? note->magic : 0, format.size + 4,
                             format.features(), format.size, 0};
    copy.resize(new_note.size_with_end);
    std::memcpy(&copy[FrameNote::kOffset], &new_note, sizeof new_note);
    std::memcpy(&copy[format.size], &*end, sizeof *end);
    DROVER_TRY(const ForeignAddress room,
               room_for(state, std::max(was.size, format.size) + sizeof *end));
    DROVER_CHECK(memory_->write(room, copy));
    DROVER_CHECK(memory_->write_record(pointer, room.value()));
    return true;
  }

  /// One that is a copy already stays where it is.
  Result<ForeignAddress> room_for(ForeignAddress state, std::uint64_t size) {
    const auto head = memory_->read_record<RoomHead>(state - kStateAlignment);
    if (head && head->mark == RoomHead::kMark && head->size >= size) return state;
    DROVER_TRY(const std::uint64_t start,
               injection_->call("mmap", SYS_mmap,
                                {0, kStateAlignment + size, PROT_READ | PROT_WRITE,
                                 MAP_PRIVATE | MAP_ANONYMOUS, static_cast<std::uint64_t>(-1), 0}));
    DROVER_CHECK(memory_->write_record(ForeignAddress(start), RoomHead{RoomHead::kMark, size}));
    return ForeignAddress(start + kStateAlignment);
  }

  Injection* injection_;
  const ForeignMemory* memory_;
  const StateFormat* from_;
  const StateFormat* to_;
  Toward toward_;
  std::vector<ForeignAddress> stacks_;
  std::size_t frames_ = 0;
};

}  // namespace

Status translate_saved_states(Injection& injection, const ForeignMemory& memory,
                              ForeignAddress stack_pointer, const StateFormat& from,
                              const StateFormat& to, Toward toward) {
  // Every kernel takes a frame that has only the legacy part (arch/x86/kernel/fpu/signal.c).
  if (from == to || !from.has_header()) return {};
  return StackTranslation(injection, memory, from, to, toward).begin_at(stack_pointer);
}

}  // namespace drover

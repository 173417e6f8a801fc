#include "remote-syscall/memory_access.h"

#include <algorithm>

#include "common/process/threads/extended_state.h"

namespace drover {
namespace {

/// Of the encoding of an instruction, "Instruction Format" in volume 2 of Intel's manual.
class Decoder {
 public:
  explicit Decoder(const Instruction& instruction) : code_(instruction.code) {
    constexpr std::array<std::uint8_t, 11> kPrefixes = {0x66, 0x67, 0xf2, 0xf3, 0xf0, 0x2e,
                                                        0x36, 0x3e, 0x26, 0x64, 0x65};
    while (at_ < Instruction::kMostBytes &&
           std::ranges::find(kPrefixes, byte()) != kPrefixes.end()) {
      ++at_;
    }
    if ((byte() & 0xf0) == 0x40) ++at_;  // REX
    switch (byte()) {
      case 0xc5:  // VEX
        at_ += 2;
        break;
      case 0xc4:
        at_ += 3;
        break;
      case 0x62:  // EVEX
        at_ += 4;
        break;
      case 0x0f:
        ++at_;
        if (byte() == 0x38 || byte() == 0x3a) ++at_;
        break;
      default:
        one_byte_ = true;
    }
  }

  /// Copies or compares memory with memory; pushes, pops, calls or jumps through it.
  bool has_other_memory() const {
    if (!one_byte_) return false;
    if (byte() >= 0xa4 && byte() <= 0xa7) return true;
    const int extension = operands() >> 3 & 7;
    return byte() == 0x8f || (byte() == 0xff && extension >= 2);
  }
  bool is_relative_to_itself() const { return (operands() & 0xc7) == 0x05; }

 private:
  std::uint8_t byte() const { return std::to_integer<std::uint8_t>(code_[at()]); }
  std::uint8_t operands() const { return std::to_integer<std::uint8_t>(code_[at() + 1]); }
  std::size_t at() const { return std::min(at_, Instruction::kMostBytes - 1); }

  const std::array<std::byte, Instruction::kMostBytes + 1>& code_;
  std::size_t at_ = 0;
  bool one_byte_ = false;
};

}  // namespace

void Instruction::encode(WireWriter& writer) const {
  writer.record(code);
  writer.record(registers);
  writer.bytes(extended_state);
}

void Instruction::decode(WireReader& reader) {
  code = reader.record<decltype(code)>();
  registers = reader.record<Registers>();
  const ByteView state = reader.bytes(StateFormat::kMostSize);
  extended_state.assign(state.begin(), state.end());
}

bool can_be_executed_elsewhere(const Instruction& instruction) {
  const Decoder decoder(instruction);
  return !decoder.has_other_memory() && !decoder.is_relative_to_itself();
}

Bytes MemoryAccess::encode() const {
  WireWriter w;
  w.number(tid);
  w.number(signals_seen);
  instruction.encode(w);
  w.raw(run);
  return w.take();
}

Result<MemoryAccess> MemoryAccess::decode(ByteView data) {
  WireReader r(data);
  MemoryAccess access;
  access.tid = r.number<std::int32_t>();
  access.signals_seen = r.number<std::uint32_t>();
  access.instruction.decode(r);
  const ByteView run = r.raw(std::min(r.remaining(), kMostRunBytes));
  access.run.assign(run.begin(), run.end());
  DROVER_CHECK(r.finish("memory access"));
  return access;
}

Bytes MemoryAccessed::encode() const {
  WireWriter w;
  w.number(tid);
  w.number(static_cast<std::uint8_t>(end));
  instruction.encode(w);
  return w.take();
}

Result<MemoryAccessed> MemoryAccessed::decode(ByteView data) {
  WireReader r(data);
  MemoryAccessed accessed;
  accessed.tid = r.number<std::int32_t>();
  const auto end = r.number<std::uint8_t>();
  accessed.instruction.decode(r);
  DROVER_CHECK(r.finish("memory access"));
  if (end > static_cast<std::uint8_t>(End::kGoHome))
    return malformed("memory access: invalid outcome");
  accessed.end = static_cast<End>(end);
  return accessed;
}

}  // namespace drover

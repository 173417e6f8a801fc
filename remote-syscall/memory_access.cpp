#include "remote-syscall/memory_access.h"

#include <algorithm>

#include "common/process/threads/extended_state.h"
#include "remote-syscall/decoded_instruction.h"

namespace drover {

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
  const auto code = DecodedInstruction::at(instruction.code);
  return code && (code->attributes & ZYDIS_ATTRIB_IS_RELATIVE) == 0 &&
         code->meta.branch_type == ZYDIS_BRANCH_TYPE_NONE &&
         code->meta.category != ZYDIS_CATEGORY_RET &&
         std::ranges::count(code->operands, ZYDIS_OPERAND_TYPE_MEMORY,
                            &ZydisDecodedOperand::type) == 1;
}

bool MemoryAccess::only_reads() const {
  const auto writes = [](const ZydisDecodedOperand& operand) {
    return operand.type == ZYDIS_OPERAND_TYPE_MEMORY &&
           (operand.actions & ZYDIS_OPERAND_ACTION_MASK_WRITE) != 0;
  };
  for (ByteView rest = run.empty() ? ByteView(instruction.code) : ByteView(run); !rest.empty();) {
    const auto code = DecodedInstruction::at(rest);
    if (!code ||
        (code->mnemonic != ZYDIS_MNEMONIC_INT3 && std::ranges::any_of(code->operands, writes)))
      return false;
    rest = run.empty() ? ByteView() : rest.subspan(code->length);
  }
  return true;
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

#include "common/process/injection/returning_call.h"

#include <elf.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstring>

#include "common/process/memory/memory_map.h"
#include "common/process/time/schedule.h"
#include "common/records.h"

namespace drover {

extern "C" const std::array<std::byte, 128> kReturningCode;  // returning_call.S

namespace {

/// What the code puts back: all that a system call needs or changes.
struct Record {
  std::uint64_t rax, rdi, rsi, rdx, r10, r8, r9, rcx, r11;
  std::uint64_t back_to;
  SignalMask mask;
  std::int64_t nice;
};

constexpr std::uint64_t kRecordOffset = sizeof kReturningCode;
constexpr std::uint64_t kWayBackOffset = 2;
constexpr std::uint64_t kSize = kRecordOffset + sizeof(Record);

struct VdsoImage {
  ForeignRange range;
  Bytes bytes;
};

/// To read a process's mappings takes as long as they are many, and each of its threads may need a
/// call. So its vDSO is first looked for where the last one was.
Result<VdsoImage> find_vdso_image(const ForeignMemory& memory, std::optional<ForeignRange> known) {
  thread_local VdsoImage last;
  if (!known && !last.bytes.empty()) {
    Bytes now(last.bytes.size());
    if (memory.read(last.range.start, now) && now == last.bytes) return last;
  }
  DROVER_TRY(const ForeignRange range,
             known ? Result<ForeignRange>(*known) : vdso_of(memory.pid()));
  Bytes bytes(range.size());
  DROVER_CHECK(memory.read(range.start, bytes));
  last = {range, std::move(bytes)};
  return last;
}

Result<ForeignAddress> find_room(const ForeignMemory& memory, std::optional<ForeignRange> known) {
  constexpr std::uint64_t kAlignment = 16;
  DROVER_TRY(const VdsoImage found, find_vdso_image(memory, known));
  const auto& [vdso, image] = found;
  DROVER_TRY(const std::uint64_t loaded, loaded_size(image));
  const std::uint64_t offset = (loaded + kAlignment - 1) / kAlignment * kAlignment;
  if (offset + kSize > vdso.size())
    return unmovable("the process's vDSO has no room for the injected code");
  return vdso.start + offset;
}

}  // namespace

Registers restarted(Registers r) {
  const auto result = static_cast<std::int64_t>(r.rax);
  if (static_cast<std::int64_t>(r.orig_rax) < 0 || !is_restart(result)) return r;
  r.rax = result == kErestartRestartblock ? SYS_restart_syscall : r.orig_rax;
  r.rip -= 2;
  return r;
}

Result<std::uint64_t> loaded_size(ByteView vdso) {
  const auto head = record_at<Elf64_Ehdr>(vdso);
  if (!head) return unexpected_state("the process's vDSO is too short");
  std::uint64_t loaded = 0;
  for (std::uint64_t i = 0; i < head->e_phnum; ++i) {
    const auto part = record_at<Elf64_Phdr>(vdso, head->e_phoff + i * sizeof(Elf64_Phdr));
    if (!part) return unexpected_state("the process's vDSO is not an ELF file");
    if (part->p_type == PT_LOAD) loaded = std::max(loaded, part->p_offset + part->p_filesz);
  }
  if (loaded == 0 || loaded > vdso.size())
    return unexpected_state("the process's vDSO is not an ELF file");
  return loaded;
}

Result<ReturningCall> ReturningCall::put(const TracedThread& thread, const ForeignMemory& memory,
                                         std::optional<ForeignRange> vdso) {
  DROVER_TRY(const Registers registers, thread.registers());
  DROVER_TRY(const SignalMask mask, thread.signal_mask());
  DROVER_TRY(const Schedule schedule, schedule_of(thread.tid()));
  DROVER_TRY(const ForeignAddress at, find_room(memory, vdso));
  Bytes before(kSize);
  DROVER_CHECK(memory.read(at, before));
  const Registers r = restarted(registers);
  const Record record{r.rax, r.rdi, r.rsi, r.rdx, r.r10, r.r8,
                      r.r9,  r.rcx, r.r11, r.rip, mask,  schedule.nice};
  Bytes code(kSize);
  std::memcpy(code.data(), kReturningCode.data(), sizeof kReturningCode);
  std::memcpy(code.data() + kRecordOffset, &record, sizeof record);
  DROVER_CHECK(memory.write(at, code));
  return ReturningCall(memory, at, std::move(before));
}

ForeignAddress ReturningCall::way_back() const { return at_ + kWayBackOffset; }

Status ReturningCall::remove() const { return memory_->write(at_, before_); }

}  // namespace drover

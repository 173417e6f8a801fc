#include "common/process/injection/returning_call.h"

#include <elf.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstring>

#include "common/process/memory/memory_map.h"
#include "common/process/time/schedule.h"

namespace drover {
namespace {

/// What the code puts back: all that a system call needs or changes.
struct Record {
  std::uint64_t rax, rdi, rsi, rdx, r10, r8, r9, rcx, r11;
  std::uint64_t back_to;
  SignalMask mask;
  std::int64_t nice;
};

constexpr std::uint64_t kRecordOffset = 128;
constexpr std::uint64_t kWayBackOffset = 2;

// None of it changes the flags. In brackets: fields of the record.
constexpr std::array<unsigned char, 124> kCode = {
    // clang-format off
    0x0f, 0x05,  // syscall
    0xb8, 0x8d, 0x00, 0x00, 0x00,  // mov eax,setpriority
    0xbf, 0x00, 0x00, 0x00, 0x00,  // mov edi,PRIO_PROCESS
    0xbe, 0x00, 0x00, 0x00, 0x00,  // mov esi,0
    0x8b, 0x15, 0xc1, 0x00, 0x00, 0x00,  // mov edx,[nice]
    0x0f, 0x05,  // syscall
    0xb8, 0x0e, 0x00, 0x00, 0x00,  // mov eax,rt_sigprocmask
    0xbf, 0x02, 0x00, 0x00, 0x00,  // mov edi,SIG_SETMASK
    0x48, 0x8d, 0x35, 0xa6, 0x00, 0x00, 0x00,  // lea rsi,[mask]
    0xba, 0x00, 0x00, 0x00, 0x00,  // mov edx,0
    0x41, 0xba, 0x08, 0x00, 0x00, 0x00,  // mov r10d,8
    0x0f, 0x05,  // syscall
    0x48, 0x8b, 0x05, 0x42, 0x00, 0x00, 0x00,  // mov rax,[rax]
    0x48, 0x8b, 0x3d, 0x43, 0x00, 0x00, 0x00,  // mov rdi,[rdi]
    0x48, 0x8b, 0x35, 0x44, 0x00, 0x00, 0x00,  // mov rsi,[rsi]
    0x48, 0x8b, 0x15, 0x45, 0x00, 0x00, 0x00,  // mov rdx,[rdx]
    0x4c, 0x8b, 0x15, 0x46, 0x00, 0x00, 0x00,  // mov r10,[r10]
    0x4c, 0x8b, 0x05, 0x47, 0x00, 0x00, 0x00,  // mov r8,[r8]
    0x4c, 0x8b, 0x0d, 0x48, 0x00, 0x00, 0x00,  // mov r9,[r9]
    0x48, 0x8b, 0x0d, 0x49, 0x00, 0x00, 0x00,  // mov rcx,[rcx]
    0x4c, 0x8b, 0x1d, 0x4a, 0x00, 0x00, 0x00,  // mov r11,[r11]
    0xff, 0x25, 0x4c, 0x00, 0x00, 0x00,  // jmp [back_to]
    // clang-format on
};
static_assert(sizeof(kCode) <= kRecordOffset && offsetof(Record, rax) == 0 &&
              offsetof(Record, rdi) == 8 && offsetof(Record, rsi) == 16 &&
              offsetof(Record, rdx) == 24 && offsetof(Record, r10) == 32 &&
              offsetof(Record, r8) == 40 && offsetof(Record, r9) == 48 &&
              offsetof(Record, rcx) == 56 && offsetof(Record, r11) == 64 &&
              offsetof(Record, back_to) == 72 && offsetof(Record, mask) == 80 &&
              offsetof(Record, nice) == 88);
constexpr std::uint64_t kSize = kRecordOffset + sizeof(Record);

Result<ForeignAddress> find_room(const ForeignMemory& memory, std::optional<ForeignRange> known) {
  constexpr std::uint64_t kAlignment = 16;
  DROVER_TRY(const ForeignRange vdso, known ? Result<ForeignRange>(*known) : vdso_of(memory.pid()));
  Bytes image(vdso.size());
  DROVER_CHECK(memory.read(vdso.start, image));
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
  Elf64_Ehdr head{};
  if (vdso.size() < sizeof head) return unexpected_state("the process's vDSO is too short");
  std::memcpy(&head, vdso.data(), sizeof head);
  std::uint64_t loaded = 0;
  for (std::uint64_t i = 0; i < head.e_phnum; ++i) {
    Elf64_Phdr part{};
    const std::uint64_t at = head.e_phoff + i * sizeof part;
    if (at > vdso.size() - sizeof part)
      return unexpected_state("the process's vDSO is not an ELF file");
    std::memcpy(&part, vdso.data() + at, sizeof part);
    if (part.p_type == PT_LOAD) loaded = std::max(loaded, part.p_offset + part.p_filesz);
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
  std::memcpy(code.data(), kCode.data(), sizeof kCode);
  std::memcpy(code.data() + kRecordOffset, &record, sizeof record);
  DROVER_CHECK(memory.write(at, code));
  return ReturningCall(memory, at, std::move(before));
}

ForeignAddress ReturningCall::way_back() const { return at_ + kWayBackOffset; }

Status ReturningCall::remove() const { return memory_->write(at_, before_); }

}  // namespace drover

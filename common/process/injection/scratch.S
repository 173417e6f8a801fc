// The code page of the scratch. scratch.h has the offsets, and says what each part does.
#include "common/process/injection/machine_code.inc"

#define AT(offset) .org kScratchCode + offset, 0x90  // filled with nop

.globl kScratchCode
kScratchCode:
  syscall
  int3

AT(64)
pause_loop:
  mov eax, SYS_pause
  syscall
  jmp pause_loop

AT(96)
calls_in_a_row:
  mov rax, [rbx]
  test rax, rax
  js calls_made
  mov rdi, [rbx + 8]
  mov rsi, [rbx + 16]
  mov rdx, [rbx + 24]
  mov r10, [rbx + 32]
  mov r8, [rbx + 40]
  mov r9, [rbx + 48]
  syscall
  mov [rbx + 56], rax
  add rbx, 64
  cmp rax, rbp
  nop dword ptr [rax]
  jbe calls_in_a_row
calls_made:
  int3

AT(160)
read_actions:
  mov eax, SYS_rt_sigaction
  syscall
  lea rdx, [rdx + 32]
  lea edi, [rdi + 1]
  lea ecx, [rdi - 65]
  jrcxz actions_read
  jmp read_actions
actions_read:
  mov eax, SYS_gettid
  syscall
  mov edi, eax
  mov esi, r8d
  mov eax, SYS_tkill
  syscall
  jmp r9
AT(208)

// clock_gettime, gettimeofday and time by a ClockPage (clock_page.h). They use no stack and keep
// their arguments, so a thread can be put back to the function's beginning from anywhere.
#include "common/process/injection/machine_code.inc"

// Goes on with the seconds of clock r9 in rax, and the nanoseconds in rdx.
.macro read_or stub
  lea r10, [rip + stubs + 11 * \stub]  // VdsoHooks::kStubBytes
  lea r8, [rip + 1f]
  jmp read
1:
.endm

.globl kClockPageCode
kClockPageCode:
  cmp edi, 11
  ja stubs
  mov eax, 0x8f3  // the clocks that the vDSO reads without a call
  bt eax, edi
  jnc stubs
  mov r9d, edi
  read_or 0
  mov [rsi], rax
  mov [rsi + 8], rdx
  xor eax, eax
  ret

.org kClockPageCode + 60, 0xcc
  test rsi, rsi
  jnz stubs + 11
  test rdi, rdi
  jz 2f
  xor r9d, r9d
  read_or 1
  mov [rdi], rax
  imul rdx, rdx, 274877907  // divides by 1000
  shr rdx, 38
  mov [rdi + 8], rdx
2:
  xor eax, eax
  ret

.org kClockPageCode + 120, 0xcc
  xor r9d, r9d
  read_or 2
  test rdi, rdi
  jz 2f
  mov [rdi], rax
2:
  ret

.org kClockPageCode + 160, 0xcc
read:
  mov r11, [rip + page]
  mov rax, [r11 + 8]
again:
  mov rdx, [r11]
  test rdx, rdx
  jnz 1f
  jmp r10
1:
  lea rcx, [rax + 1000]
  cmp rcx, rdx
  cmovl rcx, rdx
  add rdx, 200000  // kLeadNs
  cmp rcx, rdx
  cmovg rcx, rdx
  cmp rcx, rax
  jle 1f
  lock cmpxchg [r11 + 8], rcx
  jne again
  mov rax, rcx
1:
  add rax, [r11 + 16 + 8 * r9]
  xor edx, edx
  mov ecx, 1000000000
  div rcx
  jmp r8

.org kClockPageCode + 256, 0xcc
page:
  .quad 0
stubs:

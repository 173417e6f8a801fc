// Sleeps; after EINTR writes the time left; puts the arguments back, and the address in rcx, as a
// system call does.
#include "common/process/injection/machine_code.inc"

.globl kSleepCode
kSleepCode:
  syscall
  cmp rax, -EINTR
  jne restore
  mov rsi, [rip + left]
  test rsi, rsi
  je interrupted
  mov eax, SYS_clock_gettime
  syscall
  mov rcx, [rip + until_sec]
  mov r11, [rip + until_nsec]
  sub rcx, [rsi]
  sub r11, [rsi + 8]
  jns subtracted
  dec rcx
  add r11, 1000000000
subtracted:
  test rcx, rcx
  jns store
  xor ecx, ecx
  xor r11d, r11d
store:
  mov [rsi], rcx
  mov [rsi + 8], r11
interrupted:
  mov rax, -EINTR
restore:
  mov rdi, [rip + first]
  mov rsi, [rip + second]
  mov rdx, [rip + third]
  mov r10, [rip + fourth]
  mov rcx, [rip + back_to]
  jmp rcx
record kSleepCode, until_sec, until_nsec, first, second, third, left, fourth, back_to

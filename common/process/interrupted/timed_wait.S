// Makes the call, and puts the arguments back, and the address in rcx, as a system call does.
#include "common/process/injection/machine_code.inc"

.globl kTimedWaitCode
kTimedWaitCode:
  syscall
  mov rdi, [rip + first]
  mov rsi, [rip + second]
  mov rdx, [rip + third]
  mov r10, [rip + fourth]
  mov r8, [rip + fifth]
  mov rcx, [rip + back_to]
  jmp rcx
record kTimedWaitCode, first, second, third, fourth, fifth, back_to

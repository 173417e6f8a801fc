// Makes a call, and puts the thread back as it was. None of it changes the flags.
#include "common/process/injection/machine_code.inc"

.globl kReturningCode
kReturningCode:
  syscall
  mov eax, SYS_setpriority
  mov edi, 0  // PRIO_PROCESS
  mov esi, 0
  mov edx, [rip + saved_nice]
  syscall
  mov eax, SYS_rt_sigprocmask
  mov edi, 2  // SIG_SETMASK
  lea rsi, [rip + saved_mask]
  mov edx, 0
  mov r10d, 8
  syscall
  mov rax, [rip + saved_rax]
  mov rdi, [rip + saved_rdi]
  mov rsi, [rip + saved_rsi]
  mov rdx, [rip + saved_rdx]
  mov r10, [rip + saved_r10]
  mov r8, [rip + saved_r8]
  mov r9, [rip + saved_r9]
  mov rcx, [rip + saved_rcx]
  mov r11, [rip + saved_r11]
  jmp qword ptr [rip + back_to]
record kReturningCode, saved_rax, saved_rdi, saved_rsi, saved_rdx, saved_r10, saved_r8, saved_r9, \
  saved_rcx, saved_r11, back_to, saved_mask, saved_nice

// System calls in place of the functions of a vDSO. Other nodes know the page by its bytes.
#include "common/process/injection/machine_code.inc"

.globl kVdsoCalls, kVdsoJump
.balign 32
kVdsoCalls:
.irp number, SYS_clock_gettime, SYS_gettimeofday, SYS_time, SYS_clock_getres, SYS_getcpu
  mov eax, \number
  syscall
  ret
  .balign 32, 0xcc  // kCallSize, filled with int3
.endr
// getrandom(2) does not know the question that programs ask the vDSO's function first, with -1 as
// its fifth argument: how large its state is. To be told that there is none they are prepared.
  cmp r8, -1
  jne wants_bytes
  mov rax, -ENOSYS
  ret
wants_bytes:
  mov eax, SYS_getrandom
  syscall
  ret
.org kVdsoCalls + 4096, 0xcc

// To the address that is put behind it: one instruction, so that nobody is stopped between two.
kVdsoJump:
  jmp qword ptr [rip]

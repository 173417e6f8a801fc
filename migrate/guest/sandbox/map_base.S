// Closes the descriptor whose number is put behind it, and waits for ever.
#include "common/process/injection/machine_code.inc"

.globl kPausingCode
kPausingCode:
  mov edi, [rip + descriptor]
  mov eax, SYS_close
  syscall
again:
  mov eax, SYS_pause
  syscall
  jmp again
.org kPausingCode + 32, 0xcc
descriptor:

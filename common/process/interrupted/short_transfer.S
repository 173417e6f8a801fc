// At the start of a page. It waits by pselect6(2) until something of the rest can be transferred,
// and then transfers it: so a signal that the program handles ends the call here, too, though
// SA_RESTART would begin a transfer anew that has not come to anything. The set of descriptors
// stands in this page, where the program cannot write: that the kernel cannot either (EFAULT) means
// that it has waited to the end.
#include "common/process/injection/machine_code.inc"

.globl kTransferCode
kTransferCode:
  syscall
  mov rdi, [rip + first_argument]
  mov r10, [rip + fourth_argument]
  mov r8, [rip + fifth_argument]
  mov r9, [rip + sixth_argument]
  cmp rax, -EFAULT
  je ready
  test rax, rax
  js broken
ready:
  mov rsi, [rip + second_of_rest]
  mov rdx, [rip + third_of_rest]
  mov rax, [rip + number]
  syscall  // ends at kAfterTransfer
  test rax, rax
  js broken
  add rax, [rip + done]
  jmp restore
broken:
  mov rax, [rip + done]
restore:
  mov rsi, [rip + second_argument]
  mov rdx, [rip + third_argument]
  mov rcx, [rip + back_to]
  mov rsp, [rip + stack_pointer]
  jmp rcx
record kTransferCode, done, second_argument, third_argument, back_to, first_argument, \
  fourth_argument, fifth_argument, sixth_argument, number, second_of_rest, third_of_rest, \
  stack_pointer

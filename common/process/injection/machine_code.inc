// The head of each .S file. Their code is copied into other processes: to our programs it is data.
#include <asm/errno.h>
#include <cet.h>
#include <sys/syscall.h>

.section .note.GNU-stack, "", @progbits  // or the linker makes the stack executable
.section .rodata
.intel_syntax noprefix

// Names the 64-bit fields of the struct Record that is put 128 bytes behind the start of `code`.
.macro record code, fields:vararg
  .org \code + 128
  .irp field, \fields
    \field: .quad 0
  .endr
.endm

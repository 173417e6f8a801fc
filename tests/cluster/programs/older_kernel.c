// older_kernel [-v] COMMAND...: runs it without the calls and flags that Linux has gained
// since 5.14 and that Drover or a C library may use. Root's filter needs no no_new_privs. It hides
// itself from PR_GET_SECCOMP, unless -v makes it visible.
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define FAIL(error) BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (error))
#define FAIL_IF(call, argument, test, value, error)                        \
  LOAD(nr), BPF_JUMP(BPF_JMP | BPF_JEQ, call, 0, 3), LOAD(args[argument]), \
      BPF_JUMP(BPF_JMP | (test), value, 0, 1), FAIL(error)

int main(int argc, char** argv) {
  const int is_visible = argc > 1 && strcmp(argv[1], "-v") == 0;
  argv += is_visible;
  struct sock_filter code[] = {
      LOAD(nr),
      // Without a tracer this is ENOSYS, which a later filter can precede as it would the kernel's.
      BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_futex_waitv, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE),
      BPF_JUMP(BPF_JMP | BPF_JGT, 1000, 2, 0),  // Drover makes calls that no kernel has
      BPF_JUMP(BPF_JMP | BPF_JGT, SYS_memfd_secret, 0, 1), FAIL(ENOSYS),
      FAIL_IF(SYS_seccomp, 1, BPF_JSET, SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, EINVAL),
      FAIL_IF(SYS_madvise, 2, BPF_JEQ, 24 /* MADV_DONTNEED_LOCKED */, EINVAL),
      FAIL_IF(SYS_madvise, 2, BPF_JEQ, 25 /* MADV_COLLAPSE */, EINVAL),
      FAIL_IF(SYS_arch_prctl, 0, BPF_JEQ, 0x1022 /* ARCH_GET_XCOMP_PERM */, EINVAL),
      FAIL_IF(SYS_arch_prctl, 0, BPF_JEQ, 0x1023 /* ARCH_REQ_XCOMP_PERM */, EINVAL),
      FAIL_IF(SYS_prctl, 0, BPF_JEQ, 0x53564d41 /* PR_SET_VMA */, EINVAL),
      FAIL_IF(SYS_prctl, 0, BPF_JEQ, PR_GET_SECCOMP, is_visible ? EPERM : 0),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
  const struct sock_fprog program = {sizeof code / sizeof *code, code};
  if (argc > 1 && syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &program) == 0)
    execvp(argv[1], argv + 1);
  perror("older_kernel");
  return 1;
}

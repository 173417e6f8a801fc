#include "common/allowed_calls.h"

#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include <cerrno>
#include <cstddef>
#include <vector>

namespace drover {

Status allow_only(std::span<const AllowedCall> calls) {
  constexpr sock_filter kLoadNumber =
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr));
  constexpr sock_filter kAllow = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
  std::vector<sock_filter> code = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, arch)),
                                   BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AUDIT_ARCH_X86_64, 1, 0),
                                   BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
                                   kLoadNumber};
  for (const AllowedCall& call : calls) {
    // The kernel skips the filter for a call that is allowed without a look at its arguments.
    if (call.mask == 0) {
      code.insert(code.end(), {BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call.number, 0, 1), kAllow});
      continue;
    }
    const auto argument = static_cast<std::uint32_t>(offsetof(seccomp_data, args) +
                                                     sizeof(std::uint64_t) * call.argument);
    code.insert(code.end(),
                {BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call.number, 0, 5),
                 BPF_STMT(BPF_LD | BPF_W | BPF_ABS, argument),
                 BPF_STMT(BPF_ALU | BPF_AND | BPF_K, call.mask),
                 BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call.value, 0, 1), kAllow, kLoadNumber});
  }
  code.insert(code.end(), {BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_clone3, 0, 1),
                           BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
                           BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM)});
  const sock_fprog program{static_cast<unsigned short>(code.size()), code.data()};
  if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
      ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0) != 0)
    return errno_error("install a seccomp filter");
  return {};
}

}  // namespace drover

#include "migrate/contentd/lender_filter.h"

#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <cerrno>
#include <cstddef>
#include <vector>

namespace drover {
namespace {

/// Allows a call if the bits `mask` of one of its arguments are `value`.
struct LenderRule {
  std::uint32_t call = 0;
  std::uint32_t argument = 0;
  std::uint32_t mask = 0;
  std::uint32_t value = 0;
};

constexpr LenderRule kLenderRules[] = {{SYS_pread64},
                                       {SYS_close},
                                       {SYS_poll},
                                       {SYS_recvfrom},
                                       {SYS_recvmsg},
                                       // That flag connects (send(2)).
                                       {SYS_sendto, 3, MSG_FASTOPEN, 0},
                                       {SYS_sendmsg, 2, MSG_FASTOPEN, 0},
                                       {SYS_shutdown},
                                       {SYS_getsockopt},
                                       {SYS_setsockopt},
                                       // Other commands could have signals sent to other processes.
                                       {SYS_fcntl, 1, ~0U, F_GETFL},
                                       {SYS_fcntl, 1, ~0U, F_SETFL},
                                       {SYS_ioctl, 1, ~0U, SIOCOUTQ},
                                       {SYS_mmap, 2, PROT_EXEC, 0},
                                       {SYS_munmap},
                                       {SYS_mremap},
                                       {SYS_madvise},
                                       {SYS_brk},
                                       {SYS_futex},
                                       {SYS_getpid},
                                       {SYS_getrandom},
                                       {SYS_sigaltstack},
                                       {SYS_clock_gettime},
                                       {SYS_gettimeofday},
                                       {SYS_time},
                                       {SYS_clock_nanosleep},
                                       {SYS_restart_syscall},
                                       {SYS_exit_group}};

}  // namespace

Status confine_lender() {
  std::vector<sock_filter> code = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, arch)),
                                   BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AUDIT_ARCH_X86_64, 1, 0),
                                   BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS)};
  for (const LenderRule& rule : kLenderRules) {
    const auto argument = static_cast<std::uint32_t>(offsetof(seccomp_data, args) +
                                                     sizeof(std::uint64_t) * rule.argument);
    code.push_back(BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)));
    code.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, rule.call, 0, 4));
    code.push_back(BPF_STMT(BPF_LD | BPF_W | BPF_ABS, argument));
    code.push_back(BPF_STMT(BPF_ALU | BPF_AND | BPF_K, rule.mask));
    code.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, rule.value, 0, 1));
    code.push_back(BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW));
  }
  code.push_back(BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM));
  const sock_fprog program{static_cast<unsigned short>(code.size()), code.data()};
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
      prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program, 0, 0) != 0)
    return errno_error("lender: install seccomp filter");
  return {};
}

}  // namespace drover

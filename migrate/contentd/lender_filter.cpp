#include "migrate/contentd/lender_filter.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/allowed_calls.h"

namespace drover {
namespace {

constexpr AllowedCall kLenderCalls[] = {
    {SYS_pread64},
    {SYS_close},
    {SYS_write, 0, ~0U, STDERR_FILENO},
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

Status confine_lender() { return allow_only(kLenderCalls); }

}  // namespace drover

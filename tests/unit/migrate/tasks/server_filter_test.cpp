#include "migrate/tasks/host/server_filter.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include "tests/unit/migrate/confined_child.h"

namespace drover::server_filter_test {

int errno_of(long call, auto... arguments) {
  return errno_when_confined<tasks::confine_server>(call, arguments...);
}

TEST(ServerFilter, LeavesNoWayToProcessesCodeOrTheNetwork) {
  EXPECT_EQ(errno_of(SYS_execve, "", nullptr, nullptr), EPERM);
  EXPECT_EQ(errno_of(SYS_clone, SIGCHLD, 0L), EPERM);
  EXPECT_EQ(errno_of(SYS_unshare, CLONE_NEWUSER), EPERM);
  EXPECT_EQ(errno_of(SYS_tgkill, getpid(), getpid(), 0), EPERM);
  EXPECT_EQ(errno_of(SYS_fcntl, -1, F_SETOWN, 0), EPERM);
  EXPECT_EQ(errno_of(SYS_ioctl, -1, TIOCSTI, 0), EPERM);
  EXPECT_EQ(errno_of(SYS_socket, AF_UNIX, SOCK_STREAM, 0), EPERM);
  EXPECT_EQ(errno_of(SYS_openat, AT_FDCWD, "", O_WRONLY | O_CREAT), EPERM);
  EXPECT_EQ(errno_of(SYS_mprotect, nullptr, 0L, PROT_EXEC), EPERM);
}

TEST(ServerFilter, LetsThreadsAndCallsOnDescriptorsReachTheKernel) {
  EXPECT_EQ(errno_of(SYS_clone3, nullptr, 0L), ENOSYS);
  EXPECT_EQ(errno_of(SYS_clone, CLONE_THREAD, 0L), EINVAL);
  EXPECT_EQ(errno_of(SYS_ioctl, -1, TIOCSPTLCK, 0), EBADF);
  EXPECT_EQ(errno_of(SYS_fcntl, -1, F_SETPIPE_SZ, 0), EBADF);
}

}  // namespace drover::server_filter_test

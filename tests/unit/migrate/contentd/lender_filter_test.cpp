#include "migrate/contentd/lender_filter.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/socket.h>

#include "tests/unit/migrate/confined_child.h"

namespace drover::lender_filter_test {

int errno_of(long call, auto... arguments) {
  return errno_when_confined<confine_lender>(call, arguments...);
}

TEST(LenderFilter, LeavesNoWayToFilesProcessesOrTheNetwork) {
  EXPECT_EQ(errno_of(SYS_openat, AT_FDCWD, "/dev/null", O_RDONLY), EPERM);
  EXPECT_EQ(errno_of(SYS_unlink, ""), EPERM);
  EXPECT_EQ(errno_of(SYS_execve, "", nullptr, nullptr), EPERM);
  EXPECT_EQ(errno_of(SYS_kill, getpid(), 0), EPERM);
  EXPECT_EQ(errno_of(SYS_fcntl, -1, F_SETOWN, 0), EPERM);
  EXPECT_EQ(errno_of(SYS_socket, AF_UNIX, SOCK_STREAM, 0), EPERM);
  EXPECT_EQ(errno_of(SYS_sendmsg, -1, nullptr, MSG_FASTOPEN), EPERM);
  EXPECT_EQ(errno_of(SYS_mmap, nullptr, 1L, PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0L), EPERM);
}

TEST(LenderFilter, LetsCallsOnDescriptorsReachTheKernel) {
  EXPECT_EQ(errno_of(SYS_fcntl, -1, F_SETFL, 0), EBADF);
  EXPECT_EQ(errno_of(SYS_sendmsg, -1, nullptr, MSG_NOSIGNAL), EBADF);
}

}  // namespace drover::lender_filter_test

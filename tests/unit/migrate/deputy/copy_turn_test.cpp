#include "migrate/deputy/departure/copy_turn.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

namespace drover::copy_turn_test {
namespace {

bool another_process_gets_one(const OwnedFd& file, unsigned turns) {
  const pid_t child = fork();
  if (child == 0) _exit(CopyTurn(file, turns).take() ? 0 : 1);
  int status = 1;
  waitpid(child, &status, 0);
  return status == 0;
}

}  // namespace

TEST(CopyTurn, AsManyProcessesHaveOneAsThereAre) {
  const OwnedFd file(memfd_create("turns", MFD_CLOEXEC));
  {
    CopyTurn turn(file, 1);
    ASSERT_TRUE(turn.take());
    turn.end_if_over();
    EXPECT_FALSE(another_process_gets_one(file, 1));
    EXPECT_TRUE(another_process_gets_one(file, 2));
  }
  EXPECT_TRUE(another_process_gets_one(file, 1));
}

TEST(CopyTurn, WithoutAFileNobodyWaits) {
  const OwnedFd none;
  EXPECT_TRUE(CopyTurn(none, 1).take());
}

}  // namespace drover::copy_turn_test

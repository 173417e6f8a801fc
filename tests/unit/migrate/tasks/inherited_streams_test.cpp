#include "migrate/tasks/agent/inherited_streams.h"

#include <fcntl.h>

#include "tests/unit/migrate/tasks/task_directory.h"

namespace drover::inherited_streams_test {
namespace {

using namespace tasks;

/// A task has read the first two bytes of its input, "abcd".
class SharedInputTest : public task_directory::TaskDirectoryTest {
 protected:
  InheritedStreams inherit(int fd) {
    input_ = OwnedFd(fd);
    std::vector<OwnedFd> fds;
    fds.emplace_back(::dup(fd));
    outcome_.add_positions(2);
    return *InheritedStreams::describe(std::move(fds), std::array{STDIN_FILENO}, start_);
  }
  InheritedStreams inherit_pipe() {
    std::array<int, 2> ends{};
    EXPECT_EQ(::pipe(ends.data()), 0);
    EXPECT_EQ(::write(OwnedFd(ends[1]).get(), "abcd", 4), 4);
    return inherit(ends[0]);
  }
  char read_as_another() const {
    char byte = 0;
    EXPECT_EQ(::read(input_.get(), &byte, 1), 1);
    return byte;
  }

  OwnedFd input_;
  wire::Start start_;
  wire::Outcome outcome_;
};

TEST_F(SharedInputTest, ATaskIsDiscardedIfAnotherHasReadFromItsPipe) {
  const InheritedStreams streams = inherit_pipe();
  EXPECT_FALSE(streams.check({}, outcome_));
  EXPECT_EQ(read_as_another(), 'a');
  EXPECT_TRUE(streams.check({}, outcome_));
  EXPECT_EQ(read_as_another(), 'b');
}

TEST_F(SharedInputTest, ATaskIsDiscardedIfAnotherHasReadFromItsFile) {
  put("input", "abcd");
  const InheritedStreams streams = inherit(::open(path("input").c_str(), O_RDONLY));
  EXPECT_FALSE(streams.check({}, outcome_));
  EXPECT_EQ(read_as_another(), 'a');
  EXPECT_TRUE(streams.check({}, outcome_));
  EXPECT_EQ(read_as_another(), 'b');
}

TEST_F(SharedInputTest, ACommitFailsIfAnotherReadsAfterTheCheck) {
  const InheritedStreams streams = inherit_pipe();
  EXPECT_EQ(read_as_another(), 'a');
  EXPECT_FALSE(streams.consume_input(outcome_));
}

}  // namespace
}  // namespace drover::inherited_streams_test

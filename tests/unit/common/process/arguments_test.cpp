#include "common/process/arguments.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>

namespace drover::arguments_test {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;

class ArgumentsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/drover-arguments-XXXXXX";
    ASSERT_NE(::mkdtemp(name), nullptr);
    root_ = name;
  }
  void TearDown() override { std::filesystem::remove_all(root_); }

  std::string cmdline_of(pid_t pid) const {
    const std::string directory = root_ + "/" + std::to_string(pid);
    std::filesystem::create_directory(directory);
    return directory + "/cmdline";
  }

  std::string root_;
};

TEST_F(ArgumentsTest, AreThoseOfEachProcessThatIsThere) {
  std::ofstream(cmdline_of(1)) << "./simulate\0\0a b\0"s;
  std::ofstream(cmdline_of(3)) << std::string(1 << 20, 'x');
  const auto read = ArgumentReader(root_, 30s).read(std::vector<pid_t>{1, 2, 3});
  EXPECT_EQ(read[0], (Arguments{"./simulate", "", "a b"}));
  EXPECT_EQ(read[1], Arguments{});
  EXPECT_EQ(read[2], Arguments{std::string(ArgumentReader::kMostBytes, 'x')});
}

TEST_F(ArgumentsTest, AProcessThatBlocksHoldsUpNoOtherAndTakesOneThread) {
  ASSERT_EQ(::mkfifo(cmdline_of(1).c_str(), 0600), 0);  // open(2) waits for a writer
  std::ofstream(cmdline_of(2)) << "make\0"s;
  ArgumentReader reader(root_);
  for (int i = 0; i < 20; ++i)
    EXPECT_EQ(reader.read(std::vector<pid_t>{1, 2}), (std::vector<Arguments>{{}, {"make"}}));
  // Some may be just ending.
  EXPECT_LT(std::distance(std::filesystem::directory_iterator("/proc/self/task"), {}), 20);
  ::close(::open(cmdline_of(1).c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC));
}

TEST(CommandLine, HasTheProgramWithoutItsDirectoryAndItsArguments) {
  EXPECT_EQ(command_line({"/opt/bin/simulate", "in/1.dat"}, "simulate"), "simulate in/1.dat");
  EXPECT_EQ(command_line({"server: ann/db idle", "", ""}, "server"), "server: ann/db idle");
  EXPECT_EQ(command_line({}, "simulate"), "simulate");
  EXPECT_EQ(command_line({"", "x"}, "simulate"), "simulate x");
}

}  // namespace
}  // namespace drover::arguments_test

// What is said on a job's stderr, beside what the job itself says there.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <csignal>
#include <cstring>
#include <fstream>
#include <sstream>
#include <thread>

#include "migrate/migrated/moves/move_messages.h"

namespace drover::daemon_say_test {
namespace {

constexpr std::chrono::seconds kPatience{20};

class JobStderrTest : public ::testing::Test {
 protected:
  void SetUp() override {
    char name[] = "/tmp/drover-stderr-XXXXXX";
    file_ = OwnedFd(::mkstemp(name));
    ASSERT_TRUE(file_);
    path_ = name;
  }
  void TearDown() override { ::unlink(path_.c_str()); }

  /// Its stderr is `fd`, until it is ended.
  static pid_t start_job(int fd) {
    int ends[2];
    EXPECT_EQ(::pipe2(ends, O_CLOEXEC), 0);
    const OwnedFd ready(ends[0]);
    OwnedFd unready(ends[1]);
    const pid_t pid = ::fork();
    if (pid == 0) ::dup2(fd, STDERR_FILENO);
    unready.reset();
    if (pid == 0)
      for (;;) ::pause();
    char none;
    EXPECT_EQ(::read(ready.get(), &none, 1), 0);
    return pid;
  }
  static JobStderr stderr_of(pid_t job) {
    Job record;
    record.pid = job;
    record.uid = ::getuid();
    record.gid = ::getgid();
    auto found = JobStderr::of(record, Notice::kFatal);
    EXPECT_TRUE(found);
    await_children_but(job);
    return found ? *std::move(found) : JobStderr();
  }
  static void say(const JobStderr& job_stderr, const std::string& line, pid_t job = 0) {
    job_stderr.say(line);
    await_children_but(job);
  }
  /// Of those that did the work; migrated's Children see to theirs.
  static void await_children_but(pid_t job) {
    const auto deadline = std::chrono::steady_clock::now() + kPatience;
    while (std::chrono::steady_clock::now() < deadline) {
      const pid_t ended = ::waitpid(-1, nullptr, job == 0 ? 0 : WNOHANG);
      if (ended > 0 || (ended < 0 && errno == ECHILD)) return;
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    ADD_FAILURE() << "a child does not end";
  }
  static void end(pid_t job) {
    ::kill(job, SIGKILL);
    ::waitpid(job, nullptr, 0);
  }
  void write_line(const char* line) const {
    EXPECT_EQ(::write(file_.get(), line, std::strlen(line)),
              static_cast<ssize_t>(std::strlen(line)));
  }
  std::string text() const {
    std::stringstream all;
    all << std::ifstream(path_).rdbuf();
    return all.str();
  }

  std::string path_;
  OwnedFd file_;  ///< opened as by the shell's `2>`: whoever has a copy writes where the last ended
};

TEST_F(JobStderrTest, NeitherWritesOverWhatTheOtherHasWrittenToAFile) {
  const pid_t job = start_job(file_.get());
  write_line("one\n");
  const JobStderr job_stderr = stderr_of(job);
  say(job_stderr, "two", job);
  write_line("three\n");
  end(job);
  // Those who started it have the file still.
  say(job_stderr, "four");
  write_line("five\n");
  EXPECT_EQ(text(), "one\ntwo\nthree\nfour\nfive\n");
}

TEST_F(JobStderrTest, AFileThatTheJobOnlyReadsIsLeftAlone) {
  const OwnedFd reader(::open(path_.c_str(), O_RDONLY | O_CLOEXEC));
  const pid_t job = start_job(reader.get());
  say(stderr_of(job), "never", job);
  end(job);
  EXPECT_EQ(text(), "");
}

TEST_F(JobStderrTest, APipeEndsWithItsOwnWriters) {
  int ends[2];
  ASSERT_EQ(::pipe2(ends, O_CLOEXEC), 0);
  const OwnedFd reader(ends[0]);
  OwnedFd writer(ends[1]);
  const pid_t job = start_job(writer.get());
  const JobStderr job_stderr = stderr_of(job);
  say(job_stderr, "one", job);
  writer.reset();
  end(job);
  char got[16];
  EXPECT_EQ(::read(reader.get(), got, sizeof got), 4);
  EXPECT_EQ(::read(reader.get(), got, sizeof got), 0) << "the end";
}

}  // namespace
}  // namespace drover::daemon_say_test

#include "common/process/tracing/tracer.h"

#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sys/prctl.h>

#include <atomic>
#include <chrono>
#include <random>
#include <thread>

#include "tests/unit/traced_child.h"

namespace drover::tracer_test {
namespace {

using Clock = std::chrono::steady_clock;

/// What the child and the test see of each other.
struct Shared {
  std::atomic<int> read;       ///< bytes
  std::atomic<int> cut_short;  ///< reads that gave EINTR though there was something to read
  std::atomic<bool> told;      ///< the signal after the byte has come
};
Shared* shared = nullptr;

/// A child that reads bytes, after each of which comes a signal.
class Reader {
 public:
  Reader() {
    shared = static_cast<Shared*>(
        mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
    EXPECT_EQ(pipe(pipe_), 0);
    child_.emplace([in = pipe_[0]] { return read_on(in); });
  }
  Reader(const Reader&) = delete;
  Reader& operator=(const Reader&) = delete;
  ~Reader() {
    child_.reset();
    for (const int end : pipe_) close(end);
    munmap(shared, sizeof(Shared));
  }

  TracedChild& child() { return *child_; }

  void send() const {
    EXPECT_EQ(write(pipe_[1], "x", 1), 1);
    kill(child_->pid(), SIGUSR1);
  }
  /// Whether it has read so many, and got their signals.
  static bool gets(int count) {
    const auto deadline = Clock::now() + std::chrono::seconds(5);
    while (shared->read != count && Clock::now() < deadline) usleep(20);
    return shared->read == count;
  }

 private:
  static int read_on(int in) {
    struct sigaction action {};
    action.sa_handler = [](int) { shared->told = true; };
    sigaction(SIGUSR1, &action, nullptr);
    for (;;) {
      char byte = 0;
      if (read(in, &byte, 1) != 1) {
        ++shared->cut_short;
        if (read(in, &byte, 1) != 1) return 1;
      }
      while (!shared->told) usleep(10);
      shared->told = false;
      ++shared->read;
    }
  }

  int pipe_[2] = {-1, -1};
  std::optional<TracedChild> child_;
};

TEST(Tracer, LetsGoWithoutEndingACallToWhichItsResultComesWithASignal) {
  if (kPutsHandlersOff) GTEST_SKIP() << "not with ThreadSanitizer";
  constexpr int kRounds = 3000;
  constexpr int kLongestPauseUs = 150;
  Reader reader;
  std::minstd_rand dice(4711);
  for (int round = 1; round <= kRounds; ++round) {
    reader.child().await_sleep();
    std::atomic<bool> stopped = false;
    const auto pause = std::chrono::microseconds(dice() % kLongestPauseUs);
    std::thread sender([&] {
      while (!stopped) {
      }
      for (const auto until = Clock::now() + pause; Clock::now() < until;) {
      }
      reader.send();
    });
    run_as_tracer([&] {
      reader.child().seize();
      reader.child().interrupt();
      stopped = true;
      EXPECT_TRUE(set_free(reader.child().thread(), reader.child().memory()));
    });
    sender.join();
    ASSERT_TRUE(Reader::gets(round));
  }
  EXPECT_EQ(shared->cut_short, 0);
}

TEST(Tracer, ASignalThatMeetsOneThatHasBeenLetGoIsNotLost) {
  if (kPutsHandlersOff) GTEST_SKIP() << "not with ThreadSanitizer";
  Reader reader;
  reader.child().await_sleep();
  run_as_tracer([&] {
    reader.child().seize();
    reader.child().interrupt();
    ASSERT_TRUE(set_free(reader.child().thread(), reader.child().memory()));
    reader.child().await_sleep();
    kill(reader.child().pid(), SIGUSR1);
    // It has stopped at the signal when this thread ends.
    siginfo_t info{};
    const auto id = static_cast<id_t>(reader.child().pid());
    EXPECT_EQ(waitid(P_PID, id, &info, WSTOPPED | WNOWAIT | __WALL), 0);
    EXPECT_FALSE(shared->told);
  });
  for (int i = 0; i < 5000 && !shared->told; ++i) usleep(1000);
  EXPECT_TRUE(shared->told);
  EXPECT_EQ(shared->cut_short, 1);
}

// A traced process is woken by signals that it ignores.
TEST(Tracer, AnIgnoredSignalCutsNoWriteShortThatIsLetGo) {
  int ends[2];
  ASSERT_EQ(pipe(ends), 0);
  ASSERT_EQ(fcntl(ends[1], F_SETPIPE_SZ, kPageSize), static_cast<int>(kPageSize));
  Bytes page(kPageSize);
  ASSERT_EQ(write(ends[1], page.data(), page.size()), static_cast<ssize_t>(page.size()));
  TracedChild child([out = ends[1]] {
    signal(SIGUSR2, SIG_IGN);
    const Bytes pages(2 * kPageSize);
    return write(out, pages.data(), pages.size()) == static_cast<ssize_t>(pages.size()) ? 0 : 1;
  });
  close(ends[1]);
  child.await_sleep();
  run_as_tracer([&] {
    child.seize();
    child.interrupt();
    EXPECT_TRUE(set_free(child.thread(), child.memory()));
    EXPECT_EQ(read(ends[0], page.data(), page.size()), static_cast<ssize_t>(page.size()));
    pollfd first_page{ends[0], POLLIN, 0};
    EXPECT_EQ(poll(&first_page, 1, 5000), 1);
    child.await_sleep();
    kill(child.pid(), SIGUSR2);
  });
  for (int i = 0; i < 2; ++i) {
    EXPECT_EQ(read(ends[0], page.data(), page.size()), static_cast<ssize_t>(page.size()));
  }
  EXPECT_EQ(child.end(), 0);
  close(ends[0]);
}

/// Has the caller killed when it makes this request of ptrace(2).
void die_at(std::uint32_t request) {
  sock_filter code[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_ptrace, 0, 3),
                        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, args)),
                        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, request, 0, 1),
                        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
                        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
  const sock_fprog program{std::size(code), code};
  prctl(PR_SET_DUMPABLE, 0);
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
}

TEST(Tracer, OneThatIsKilledWhileItLetsGoLeavesNoSignalBlocked) {
  if (kPutsHandlersOff) GTEST_SKIP() << "not with ThreadSanitizer";
  Reader reader;
  int round = 0;
  for (const auto request : {PTRACE_SETSIGMASK, PTRACE_SYSCALL, PTRACE_CONT}) {
    reader.child().await_sleep();
    TracedChild tracer([&] {
      reader.child().seize();
      reader.child().interrupt();
      die_at(request);
      return set_free(reader.child().thread(), reader.child().memory()) ? 0 : 1;
    });
    ASSERT_EQ(tracer.end(), -SIGSYS);
    reader.child().await_sleep();
    ASSERT_EQ(reader.child().blocked_signals(), 0U) << request;
    reader.send();
    ASSERT_TRUE(Reader::gets(++round));
  }
}

}  // namespace
}  // namespace drover::tracer_test

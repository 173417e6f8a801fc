#include "common/process/interrupted/continued_call.h"

#include <sys/mman.h>

#include <set>

#include "common/kernel_file.h"
#include "common/process/proc_status.h"
#include "tests/unit/traced_child.h"

namespace drover::continued_call_test {

// Those that were made without CLONE_SETTLS have one thread-local storage in common.
TEST(ContinuedCall, OfEveryThreadHasAPageThatIsItsOwn) {
  constexpr pid_t kThreads = 200;
  constexpr std::uint64_t kStack = 4096;
  TracedChild child([] { return pause(); });
  child.await_sleep();
  child.seize();
  child.interrupt();
  auto registers = child.thread().registers();
  ASSERT_TRUE(registers);
  auto injection = child.returning();
  ASSERT_TRUE(injection);
  std::set<std::uint64_t> pages;
  for (pid_t tid = 1; tid <= kThreads; ++tid) {
    registers->rsp += kStack;
    const auto page = continuation_page(tid, *registers, child.memory(), *injection);
    ASSERT_TRUE(page) << page.error().message();
    EXPECT_TRUE(pages.insert(page->start.value()).second) << "of thread " << tid;
  }
  // That of a thread's call with the same stack pointer is over.
  const auto again = continuation_page(kThreads, *registers, child.memory(), *injection);
  ASSERT_TRUE(again);
  EXPECT_TRUE(pages.contains(again->start.value()));
}

TEST(ContinuedCall, TheMappingsAreNotReadAnewForEachThread) {
  constexpr pid_t kThreads = 100;
  TracedChild child([] {
    for (int i = 0; i < 4000; ++i)
      static_cast<void>(mmap(nullptr, kPageSize, i % 2, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
    return pause();
  });
  child.await_sleep();
  child.seize();
  child.interrupt();
  const auto bytes_read = [] {
    return ProcStatus(read_kernel_text("/proc/thread-self/io")).decimal("rchar").value_or(0);
  };
  const std::size_t of_maps =
      read_kernel_text("/proc/" + std::to_string(child.pid()) + "/maps").size();
  const std::uint64_t before = bytes_read();
  for (pid_t tid = 1; tid <= kThreads; ++tid) {
    const auto registers = child.thread().registers();
    auto injection = Injection::returning(child.thread(), child.memory());
    ASSERT_TRUE(registers && injection);
    ASSERT_TRUE(continuation_page(tid, *registers, child.memory(), *injection));
  }
  EXPECT_LT(bytes_read() - before, kThreads / 10 * of_maps);
}

}  // namespace drover::continued_call_test

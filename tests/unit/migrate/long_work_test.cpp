// Work that grows with what a process has shows the watchdog that it goes on (common/keepalive.h).
#include <fcntl.h>

#include <future>
#include <thread>

#include "common/keepalive.h"
#include "common/process/memory/page_map.h"
#include "migrate/image/mapped_file.h"
#include "tests/unit/traced_child.h"

namespace drover::long_work_test {
namespace {

/// Whether `work` reports when that is due.
bool reports(const std::function<void()>& work) {
  bool has_reported = false;
  const Keepalive keepalive([&] { has_reported = true; });
  std::this_thread::sleep_for(kKeepalivePeriod);
  work();
  return has_reported;
}

void scan_pages(PageMap::Backend backend) {
  const auto pages =
      PageMap::over(OwnedFd(open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC)), backend);
  ASSERT_TRUE(pages);
  EXPECT_TRUE(pages->pages_with_own_content({ForeignAddress(), ForeignAddress(kPageSize)}));
}

int queue_signals() {
  sigset_t all;
  sigfillset(&all);
  sigprocmask(SIG_BLOCK, &all, nullptr);
  for (int i = 0; i < 100; ++i) kill(getpid(), SIGRTMIN);
  return pause();
}

}  // namespace

TEST(LongWork, OnAreasPagesDescriptorsAndSignalsReports) {
  TracedChild child(queue_signals);
  child.await_sleep();
  child.seize();
  child.interrupt();
  auto on_pages =
      std::async(std::launch::async, reports, [] { scan_pages(PageMap::Backend::kClassic); });
  auto on_areas =
      std::async(std::launch::async, reports, [&] { EXPECT_TRUE(read_memory_areas(child.pid())); });
  auto on_descriptors =
      std::async(std::launch::async, reports, [&] { holds_file_lease(child.pid()); });
  EXPECT_TRUE(reports([&] { EXPECT_TRUE(child.thread().shared_pending_signals()); }));
  EXPECT_TRUE(on_pages.get());
  EXPECT_TRUE(on_areas.get());
  EXPECT_TRUE(on_descriptors.get());
}

}  // namespace drover::long_work_test

#include "migrate/guest/code/vdso_stand_in.h"

#include <gtest/gtest.h>
#include <sys/ucontext.h>
#include <unistd.h>

#include <csignal>
#include <optional>

#include "common/process/memory/memory_map.h"
#include "tests/unit/traced_child.h"

namespace drover::vdso_stand_in_test {
namespace {

ForeignRange vdso;
std::optional<bool> elsewhere;
std::optional<bool> elsewhere_from_vdso;

bool returns_elsewhere() {
  const ForeignAddress here(reinterpret_cast<std::uint64_t>(__builtin_frame_address(0)));
  return check_returns_elsewhere(ForeignMemory(getpid(), {}), here, vdso).ok();
}

/// As if the signal had interrupted a function of the vDSO's.
void on_signal(int /*number*/, siginfo_t* /*info*/, void* context) {
  greg_t& interrupted = static_cast<ucontext_t*>(context)->uc_mcontext.gregs[REG_RIP];
  elsewhere = returns_elsewhere();
  const greg_t before = interrupted;
  interrupted = static_cast<greg_t>(vdso.start.value()) + 100;
  elsewhere_from_vdso = returns_elsewhere();
  interrupted = before;
}

TEST(VdsoStandIn, AHandlerThatReturnsToTheVdsoIsFound) {
  if (kPutsHandlersOff) GTEST_SKIP() << "ThreadSanitizer lets no handler allocate";
  const auto areas = parse_maps(*read_proc_file("/proc/self/maps"));
  ASSERT_TRUE(areas);
  vdso = *find_vdso(*areas);
  struct sigaction action {};
  action.sa_sigaction = on_signal;
  action.sa_flags = SA_SIGINFO;
  sigaction(SIGUSR1, &action, nullptr);
  raise(SIGUSR1);
  EXPECT_EQ(elsewhere, true);
  EXPECT_EQ(elsewhere_from_vdso, false);
}

}  // namespace
}  // namespace drover::vdso_stand_in_test

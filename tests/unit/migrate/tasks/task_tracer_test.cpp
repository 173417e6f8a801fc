#include "migrate/tasks/sandbox/task_tracer.h"

#include <asm/prctl.h>
#include <gtest/gtest.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace drover::task_tracer_test {
namespace {

using namespace tasks;

/// This machine's, without AES.
std::string older_processor() {
  constexpr std::uint32_t kAes = 1 << 25;
  std::string table = to_field(CpuidTable::own().encode());
  CpuidAnswer features = CpuidTable::own().answer(1, 0);
  const std::size_t at = table.find(packed(features));
  features.ecx &= ~kAes;
  return table.replace(at, sizeof features, packed(features));
}

/// In a process that has no other child. Says how the script has ended.
[[noreturn]] void trace(const char* script, const std::string& cpuid) {
  auto ends = LocalSocket::pair();
  const pid_t first = ::fork();
  if (first == 0 && ends->second.receive(kForever)) ::execlp("sh", "sh", "-c", script, nullptr);
  if (first == 0 || !TaskTracer::seize(first) || !ends->first.send(as_bytes("go"))) ::_exit(1);
  wire::ToInit order;
  order.mutable_start()->set_pid(first);
  order.set_cpuid(cpuid);
  const wire::Outcome outcome = TaskTracer(ends->first, order, {{1, 0, 0}, {}}, 0).run();
  std::cerr << (outcome.has_discard() ? outcome.discard().why() : "ended well") << std::flush;
  ::_exit(0);
}

TEST(TaskTracer, ShowsHomesProcessorToEveryProgramOrRefuses) {
  constexpr char kCounts[] = "gcc -march=native -dM -E - </dev/null | grep __AES__ | wc -l >&2";
  const bool can_trap = ::syscall(SYS_arch_prctl, ARCH_SET_CPUID, 1) == 0;
  EXPECT_TRUE(is_same_processor(CpuidTable::own(), CpuidTable::own()));
  EXPECT_FALSE(
      is_same_processor(*CpuidTable::decode(as_bytes(older_processor())), CpuidTable::own()));
  EXPECT_EXIT(trace(kCounts, ""), testing::ExitedWithCode(0), "^1\nended well");
  EXPECT_EXIT(trace(kCounts, older_processor()), testing::ExitedWithCode(0),
              can_trap ? "^0\nended well" : "^it has another CPU model");
}

}  // namespace
}  // namespace drover::task_tracer_test

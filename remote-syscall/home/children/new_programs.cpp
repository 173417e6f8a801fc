#include "remote-syscall/home/children/new_programs.h"

#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/process/injection/injection.h"
#include "common/process/tracing/privileged_exec.h"

namespace drover {
namespace {

constexpr std::chrono::milliseconds kLongestHold{100};

// An interrupt is reported before any signal that waits.
Result<std::int64_t> set_own_group(const TracedThread& child, std::uint64_t group) {
  constexpr std::uint64_t kCodeSegmentOf64Bits = 0x33;
  DROVER_CHECK(child.interrupt());
  DROVER_CHECK(child.resume());
  DROVER_CHECK(child.wait_while_held());
  DROVER_TRY(const Registers registers, child.registers());
  if (registers.cs != kCodeSegmentOf64Bits) return refusal("it is a 32-bit program");
  DROVER_TRY(const ForeignMemory memory, ForeignMemory::of(child.tid()));
  DROVER_TRY(Injection injection, Injection::returning(child, memory));
  DROVER_TRY(const std::int64_t result, injection.raw(SYS_setpgid, {0, group}));
  DROVER_CHECK(injection.end());
  return result;
}

/// Whether we are done with it. Its parent hears that it was killed only after we have.
bool release_program(TracedThread child) {
  if (detach_after_exec(child)) return true;
  const auto stop = child.poll();
  return !stop || (*stop && child.detach_at(**stop));
}

}  // namespace

// It has memory of its own now, and need not die with us.
void NewPrograms::add(pid_t child, std::int32_t inner_pid, pid_t parent) {
  const TracedThread thread = TracedThread::born_traced(child);
  const bool lives = thread.set_options(PTRACE_O_TRACESYSGOOD).ok();
  held_.push_back({thread, inner_pid, parent, lives ? Clock::now() + kLongestHold : Clock::now()});
}

void NewPrograms::note_call(pid_t parent, const CallRequest& request) {
  for (Held& child : held_)
    if (child.parent == parent && !request.has(CallFlag::kPrecedesSetpgid)) child.until = {};
  look();
}

std::optional<std::int64_t> NewPrograms::execute(const CallRequest& request) {
  const auto child =
      std::ranges::find(held_, static_cast<std::int32_t>(request.arguments[0]), &Held::inner_pid);
  if (request.number != SYS_setpgid || child == held_.end()) return std::nullopt;
  const auto result = set_own_group(child->thread, request.arguments[1]);
  child->until = {};
  look();
  return result ? std::optional(*result) : std::nullopt;
}

void NewPrograms::look() {
  std::erase_if(held_, [](const Held& child) {
    return Clock::now() >= child.until && release_program(child.thread);
  });
}

void NewPrograms::release_all() {
  for (Held& child : held_) child.until = {};
  look();
}

}  // namespace drover

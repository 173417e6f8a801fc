#include "remote-syscall/guest/calls/call_decision.h"

#include <linux/audit.h>
#include <linux/futex.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "remote-syscall/file_mapping.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"
#include "remote-syscall/guest/journal/recorded_inputs.h"
#include "remote-syscall/guest/memory/memory_of_calls.h"
#include "remote-syscall/seccomp/filtered_calls.h"
#include "remote-syscall/table/filter.h"

namespace drover {
namespace {

using Way = CallDecision::Way;

/// A futex in memory that stays home is waited for and woken in P. One that has a second one may
/// have it in memory that is here, and is left to home, as is all else.
bool is_futex_in_p(const Body& body, const HeldCall& call) {
  const int operation = static_cast<int>(call.arguments[1]) & FUTEX_CMD_MASK;
  const bool has_second =
      operation == FUTEX_REQUEUE || operation == FUTEX_CMP_REQUEUE || operation == FUTEX_WAKE_OP;
  const ForeignAddress word(call.arguments[0]);
  return call.number == SYS_futex && !has_second && body.has_at_home({word, word + 1});
}

// munmap(2) of memory that stays home: P unmaps it, then the body unmaps what stands in for it. A
// worker of a pool does that with its semaphores before it exits, and would come home only to end.
// So would every user of libgcrypt for its locked memory, which P unlocks instead. Only one whole
// mapping, which is how they are unmapped as a rule.
bool can_unmap_in_p(const Body& body, const HeldCall& call) {
  if (call.number != SYS_munmap) return false;
  const ForeignRange range = pages_to_unmap(call.arguments);
  if (std::ranges::contains(body.stays_home, range))
    return std::ranges::none_of(body.locked, [&](ForeignRange r) { return r.overlaps(range); });
  return std::ranges::contains(body.locked, range) && body.own_filters.empty() &&
         !has_file_in(body, range);
}

Way way_of_local_call(const Body& body, const HeldCall& call, const seccomp_data& data) {
  if (reads_node_clock(body, call.number, call.arguments))
    return body.vdso_hooks.has_clocks() ? Way::kClock : Way::kUnrecordedClock;
  if (call.number != SYS_getrandom || body.journal == nullptr) return Way::kInBody;
  if (body.vdso_hooks.parameters_asked_by(data) != nullptr) return Way::kRandomParameters;
  return is_recorded_random(call.number, call.arguments) ? Way::kRandom : Way::kUnrecordedRandom;
}

// A trial makes other calls than the program, which its seccomp filter may answer differently. But
// a process leaves only if its filter allows every mmap(2) and munmap(2).
Way way_home(const Body& body, int number) {
  const Trial trial = syscall_row(number).trial;
  const bool can_try =
      trial != Trial::kNone && (body.own_filters.empty() || trial == Trial::kMapping);
  return can_try ? Way::kTrial : Way::kComeHome;
}

bool populates_own_memory(const HeldCall& call) {
  constexpr int kMadvPopulateWrite = 23;  // Linux 5.14
  if (call.number == SYS_madvise) return static_cast<int>(call.arguments[2]) == kMadvPopulateWrite;
  CallArguments without = call.arguments;
  without[3] &= ~std::uint64_t{MAP_POPULATE};
  return call.number == SYS_mmap && without != call.arguments &&
         classify_call(SYS_mmap, without, 0) == CallClass::kLocal;
}

// Only SIGKILL interrupts the kernel while it populates memory (__get_user_pages in mm/gup.c), so
// the body could not be paused before the guests' memory limit. MAP_POPULATE is only a hint, but
// the advice also tells whether the memory can be written.
Way way_to_populate(const Body& body, const HeldCall& call) {
  constexpr std::uint64_t kMostPopulatedBytes = 8 << 20;
  if (is_about_different_memory(body, call.number, call.arguments)) return Way::kComeHome;
  if (call.arguments[1] <= kMostPopulatedBytes) return Way::kInBody;
  return call.number == SYS_mmap ? Way::kMapUnpopulated : Way::kComeHome;
}

Way way_by_table(const Body& body, const HeldCall& call, const seccomp_data& data) {
  if (populates_own_memory(call)) return way_to_populate(body, call);
  const CallClass call_class = classify_call(call.number, call.arguments, body.home_pid);
  if (call_class == CallClass::kLocal && body.vdso_hooks.call_of(data)) return Way::kClock;
  if ((call_class == CallClass::kLocal || call_class == CallClass::kBoth) &&
      is_about_different_memory(body, call.number, call.arguments)) {
    if (can_unmap_in_p(body, call)) return Way::kUnmapInP;
    return is_futex_in_p(body, call) ? Way::kForwarded : Way::kComeHome;
  }
  switch (call_class) {
    case CallClass::kForwarded:
    case CallClass::kFollowed:
      return Way::kForwarded;
    case CallClass::kBoth:
      return Way::kMirrored;
    case CallClass::kExit:
      return Way::kExit;
    case CallClass::kLocal:
      return way_of_local_call(body, call, data);
    case CallClass::kServed:
      if (is_clone(call.number)) return Way::kClone;
      if (MappingCall(call.arguments).can_be_served()) return Way::kMapFile;
      break;
    case CallClass::kComeHome:
      break;
  }
  return is_exec(call.number) ? Way::kExec : way_home(body, call.number);
}

}  // namespace

CallDecision decide_call(const Body& body, const BodyThread& thread, const seccomp_data& call,
                         const CallCircumstances& circumstances) {
  constexpr int kX32Bit = 0x40000000;
  const int number = body.vdso_hooks.call_of(call).value_or(call.nr);
  const CallArguments arguments = notified_arguments(call);
  const HeldCall held{number, arguments, thread};
  const auto by = [&](Way way) { return CallDecision{way, number, arguments}; };

  if (circumstances.is_seen) return by(Way::kSeen);
  if (call.arch != AUDIT_ARCH_X86_64 || (number & kX32Bit) != 0 || lacks_local_call(number))
    return by(Way::kComeHome);
  if (!passes(body.own_filters, number, arguments)) {
    const ShortAnswer result = result_of_denied(body.own_filters, number, arguments);
    return {result ? Way::kDenied : Way::kComeHome, number, arguments, result.value_or(0)};
  }
  if (is_about_guards(number, arguments))
    return by(fits_guards(body, arguments) ? Way::kGuards : way_home(body, number));
  // The rest of a sleep waits in P; that of a wait for a futex in the body itself.
  if (number == SYS_restart_syscall && !circumstances.sleeps_at_home) return by(Way::kInBody);
  // Home may be waiting for one that goes on after an interruption (HomeParking).
  if (!circumstances.is_restarted) {
    const auto sleep = LocalSleep::of_call(body, call);
    if (sleep && (body.journal == nullptr || !body.journal->sleeps_at_home(held)))
      return {Way::kSleep, number, arguments, 0, sleep};
  }
  if (is_about_cpu_numbers(body, number)) return by(Way::kCpuNumber);
  return by(way_by_table(body, held, call));
}

}  // namespace drover

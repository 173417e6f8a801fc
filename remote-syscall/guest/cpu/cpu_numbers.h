// The CPU numbers that a body sees while it runs on CPUs that it does not have at home.
//
// Programs index tables by them, which they have sized by home's CPUs, and a pinned thread counts
// on its own. So each thread is told a number of its affinity at home: by getcpu(2), and in its
// area of rseq(2), which this node's kernel does not get to know (its kernel/rseq.c). A program
// with critical sections needs that kernel, and keeps the real numbers
// (migrate/guest/code/rseq_sections.h).
#pragma once

#include <sys/syscall.h>

#include "remote-syscall/guest/body/held_call.h"

namespace drover {

/// RSEQ_SIG of glibc, librseq and tcmalloc.
inline constexpr std::uint32_t kUsualRseqSignature = 0x53053053;

inline bool is_about_cpu_numbers(const Body& body, int number) {
  return body.emulated_cpus > 0 && (number == SYS_getcpu || number == SYS_rseq);
}

/// The result of such a call. Nothing: it is left to home's kernel.
ShortAnswer answer_cpu_numbers(const Body& body, BodyThread& thread, int number,
                               const CallArguments& arguments);

/// Has a thread scheduled as its `schedule` says, or told so.
void apply_schedule(const Body& body, const BodyThread& thread);

}  // namespace drover

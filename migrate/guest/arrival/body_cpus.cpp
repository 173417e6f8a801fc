#include "migrate/guest/arrival/body_cpus.h"

#include <sched.h>

#include <algorithm>
#include <bit>
#include <functional>

#include "common/log.h"
#include "migrate/guest/arrival/hooked_vdso.h"
#include "migrate/guest/code/rseq_sections.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"

namespace drover {
namespace {

bool is_kept_off(const CpuSet& cpus, const ThreadState& thread) {
  const auto has_all = [](std::uint64_t wanted, std::uint64_t own) { return (wanted & ~own) == 0; };
  return thread.schedule && !std::ranges::equal(cpus, thread.schedule->cpus, has_all);
}

Status hook_cpu_numbers(Body& body, const Layout& layout, const ProcessState& state,
                        const HostedContents& contents, ContentSource& cache) {
  const auto has_own_signature = [](const ThreadState& thread) {
    return thread.rseq.pointer != 0 && thread.rseq.signature != kUsualRseqSignature;
  };
  if (std::ranges::any_of(state.threads, has_own_signature) ||
      may_have_rseq_sections(layout.areas, body.memory, contents, cache))
    return refusal("it may use restartable sequences");
  const auto vdso = std::ranges::find(layout.specials, "[vdso]", &SpecialArea::name);
  if (vdso == layout.specials.end()) return {};
  std::vector<ForeignAddress> stacks;
  stacks.reserve(state.threads.size());
  for (const ThreadState& thread : state.threads) stacks.emplace_back(thread.registers.rsp);
  DROVER_TRY(const VdsoHooks::Places places, find_hook_places(body.memory, vdso->range, stacks));
  return body.vdso_hooks.set_getcpu(body.memory, places);
}

}  // namespace

Status choose_cpus(Body& body, const Identity& identity, const Layout& layout,
                   const ProcessState& state, const HostedContents& contents,
                   ContentSource& cache) {
  cpu_set_t all;
  if (sched_getaffinity(body.pid, sizeof all, &all) != 0)
    return errno_error("get the CPU affinity of the remote process");
  body.cpus = std::bit_cast<CpuSet>(all);
  cpu_set_t common = all;
  for (std::uint32_t cpu = identity.possible_cpus; cpu < CPU_SETSIZE; ++cpu) CPU_CLR(cpu, &common);
  if (CPU_EQUAL(&common, &all) &&
      std::ranges::none_of(state.threads, std::bind_front(is_kept_off, body.cpus)))
    return {};

  const Status hooked = hook_cpu_numbers(body, layout, state, contents, cache);
  if (hooked) {
    body.emulated_cpus = std::clamp<std::uint32_t>(identity.possible_cpus, 1, CPU_SETSIZE);
    return {};
  }
  log_info("process {} runs only on the CPU numbers that it has at home: {}", identity.pid,
           hooked.error().message());
  if (CPU_COUNT(&common) == 0)
    return refusal("this node and the home node have no CPU number in common");
  if (sched_setaffinity(body.pid, sizeof common, &common) != 0)
    return errno_error("restrict the remote process to the home node's CPU numbers");
  body.cpus = std::bit_cast<CpuSet>(common);
  return {};
}

}  // namespace drover

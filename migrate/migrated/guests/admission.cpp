#include "migrate/migrated/guests/admission.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>

#include "common/clock.h"
#include "common/cpu/cpuid_table.h"
#include "common/kernel_features.h"
#include "common/kernel_file.h"
#include "common/local/messages.h"
#include "common/machine_memory.h"
#include "common/owned_fd.h"
#include "common/privileges.h"
#include "common/process/threads/extended_state.h"
#include "common/text.h"
#include "migrate/image/foreign_vdso.h"
#include "migrate/migrated/programs/spawn_cgroup.h"

namespace drover {
namespace {

/// How many ids a list like "0-3,8-11" allows for: the highest and one.
std::uint32_t possible_ids(const char* path) {
  const auto ids = split_words(read_kernel_text(path), ",-\n");
  return ids.empty() ? 1 : parse_number<std::uint32_t>(ids.back()).value_or(0) + 1;
}

CpuFeatures features_of(const peer::Machine& machine) {
  std::vector<CpuWord> words;
  for (const peer::CpuWord& word : machine.cpu())
    words.push_back({word.leaf(), word.subleaf(), word.reg(), word.bits()});
  return CpuFeatures::of(words);
}

Status check_cpu(const peer::PrepareBody& body, const peer::Machine& own,
                 const HostPolicy& policy) {
  CpuProfile home{features_of(body.home())};
  // Only here are the exact places of the registers known.
  DROVER_TRY(const auto at_home, StateFormat::decode(as_bytes(body.home().state_format())));
  DROVER_TRY(const auto here, StateFormat::decode(as_bytes(own.state_format())));
  DROVER_CHECK(check_room_for_state(at_home, home.features.has_any("xsavec"), here));
  home.saves_mpx = (at_home.features() & StateFormat::kMpxRegisters) != 0;
  const auto objection = cpu_objection(home, policy.cpu);
  return objection ? Status(refusal(objection->words)) : Status{};
}

Status check_machine(const peer::Machine& home, const peer::Machine& own) {
  if (home.page_size() != own.page_size())
    return refusal(fmt::format("has a page size of {} bytes, but the home node has {}",
                               own.page_size(), home.page_size()));
  return {};
}

bool contains(const std::vector<std::string>& list, const std::string& name) {
  return std::ranges::find(list, name) != list.end();
}

}  // namespace

peer::Machine own_machine() {
  peer::Machine machine;
  for (const CpuWord& word : own_cpu_features()) {
    peer::CpuWord& out = *machine.add_cpu();
    out.set_leaf(word.leaf);
    out.set_subleaf(word.subleaf);
    out.set_reg(word.reg);
    out.set_bits(word.bits);
  }
  machine.set_page_size(static_cast<std::uint32_t>(::sysconf(_SC_PAGESIZE)));
  machine.set_possible_cpus(possible_ids("/sys/devices/system/cpu/possible"));
  machine.set_possible_memory_nodes(possible_ids("/sys/devices/system/node/possible"));
  utsname names{};
  ::uname(&names);
  machine.set_kernel(names.release);
  machine.set_state_format(to_field(StateFormat::own().encode()));
  machine.set_cpuid(to_field(CpuidTable::own().encode()));
  return machine;
}

Result<HostState> read_host_state(const NodeMemory& memory) {
  HostState state;
  state.pid_max = read_kernel_number("/proc/sys/kernel/pid_max").value_or(0);
  if (state.pid_max == 0) return unexpected_state("cannot read /proc/sys/kernel/pid_max");
  state.available_memory = memory.available;
  state.memory_reserve = memory.reserve();
  state.time_namespaces = has_time_namespaces();
  return state;
}

NodeMemory read_node_memory(const std::string& top_cgroup) {
  const MachineMemory machine = read_machine_memory();
  NodeMemory memory{machine.total, machine.available};
  if (is_personal_daemon()) {
    static const auto groups = cgroups_of(::getpid());
    if (!groups) return memory;
    for (const MemoryDomain& domain : read_memory_domains(*groups, machine, /*free_swap=*/0))
      memory = {std::min(memory.total, domain.total), std::min(memory.available, domain.available)};
    return memory;
  }
  const CgroupMemory group = top_cgroup.empty() ? CgroupMemory{} : read_cgroup_memory(top_cgroup);
  if (group.limit >= memory.total) return memory;
  memory.total = group.limit;
  memory.available = std::min(memory.available, group.limit - std::min(group.limit, group.used));
  return memory;
}

bool has_time_namespaces() { return ::access("/proc/self/ns/time", F_OK) == 0; }

bool has_fuse() { return OwnedFd(::open("/dev/fuse", O_RDWR | O_CLOEXEC)).get() >= 0; }

Status admit_body(const peer::PrepareBody& body, const Member& from, const HostPolicy& policy,
                  const HostState& state, const peer::Machine& own) {
  if (!contains(policy.guest_zones, from.zone))
    return refusal("does not accept guests from zone " + from.zone);
  if (!state.time_namespaces)
    return refusal("does not accept guests: its kernel has no time namespaces (" + own.kernel() +
                   ")");
  if (body.tasks() && !has_checkpoint_restore())
    return refusal("does not accept tasks: its kernel lacks CONFIG_CHECKPOINT_RESTORE");
  if (const auto objection = kernel_objection())
    return refusal("does not accept guests: its kernel " + *objection);
  if (policy.block)
    return refusal(policy.is_paused ? "is paused by its owner"
                                    : "is blocked: it does not accept guests");
  if (body.tasks() && !policy.accept_tasks) return refusal("does not accept tasks (accept-tasks)");
  if (body.tasks() && !state.fuse)
    return refusal("does not accept tasks: it cannot open /dev/fuse");
  if (state.guests >= policy.max_guests)
    return refusal(fmt::format("already has {} guests (max-guests)", state.guests));
  if (state.guests_of_user >= policy.max_guests_per_user)
    return refusal(fmt::format("already has {} guests of uid {} from {} (max-guests-per-user)",
                               state.guests_of_user, body.uid(), from.name));
  if (body.pid() >= state.pid_max)
    return refusal(fmt::format("only has pids below {} (kernel.pid_max)", state.pid_max));
  if (body.memory_bytes() > state.available_memory ||
      state.available_memory - body.memory_bytes() < state.memory_reserve)
    return refusal(fmt::format(
        "has too little memory: {} MB available, {} MB needed",
        (state.available_memory - std::min(state.available_memory, state.memory_reserve)) >> 20,
        body.memory_bytes() >> 20));
  DROVER_CHECK(check_cpu(body, own, policy));
  return check_machine(body.home(), own);
}

CpuHosting cpu_hosting(const peer::Machine& home, const peer::Machine& own,
                       const HostPolicy& policy) {
  const CpuProfile at_home{features_of(home)};
  const bool lacks = !lacked_features(at_home, policy.cpu).empty();
  const bool differs = lacks || !lacked_features(policy.cpu, at_home).empty() ||
                       home.state_format() != own.state_format();
  const bool traps = policy.cpu.traps_cpuid;
  return {lacks, differs && traps, differs && !traps};
}

std::chrono::nanoseconds least_clock_skew(std::chrono::nanoseconds asked,
                                          std::chrono::nanoseconds theirs,
                                          std::chrono::nanoseconds answered) {
  if (theirs < asked) return asked - theirs;
  if (theirs > answered) return theirs - answered;
  return std::chrono::nanoseconds::zero();
}

std::chrono::nanoseconds wall_clock() { return std::chrono::nanoseconds(now_ns(CLOCK_REALTIME)); }

}  // namespace drover

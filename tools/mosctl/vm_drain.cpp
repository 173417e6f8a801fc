#include "tools/mosctl/vm_drain.h"

#include <fmt/format.h>

#include <thread>

#include "common/local/vm_hosts.h"
#include "common/local/vm_status.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

/// For the drain to be gossiped, and for the leader's pause between two migrations.
constexpr auto kLongestVmPause = 6 * kVmPeriod;

bool is_balanced_by(const local::VmStatus& status) {
  return !status.advises_only() &&
         std::ranges::count(status.hosts(), status.node(), &local::VmHost::node) > 0;
}

std::uint64_t last_move_of(const local::VmStatus& status) {
  return status.moves().empty() ? 0 : status.moves().rbegin()->id();
}

/// The status at the start of a drain lacks VMs that have just been started, or are on their way.
bool is_up_to_date(const local::VmStatus& status, const local::VmStatus& at_start) {
  return status.when_ms() != at_start.when_ms() &&
         (!status.migrating() || last_move_of(status) != last_move_of(at_start));
}

Status check_no_named_vms(const local::VmStatus& status) {
  for (const local::VmHost& host : status.hosts())
    if (host.node() == status.node() && !host.listed())
      return unreachable("cannot list this node's VMs: " + host.why_not());
  for (const local::Vm& vm : status.vms()) {
    if (!vm.named() || vm.host() != status.node()) continue;
    const bool is_known_here = status.leader() == status.node() || status.leader().empty();
    return refusal(fmt::format("VM {} is still here: {}{}", vm.name(), vm.note(),
                               is_known_here ? "" : "; see mosmon --vms on " + status.leader()));
  }
  return {};
}

Status report_unnamed_vms(const local::VmStatus& status) {
  for (const local::Vm& vm : status.vms()) {
    if (vm.host() != status.node()) continue;
    if (!vm.note().empty())
      return refusal(fmt::format("VM {} is still here: {}", vm.name(), vm.note()));
    fmt::print("VM {} stays: not named by the option vm\n", printable(vm.name()));
  }
  return {};
}

}  // namespace

VmSource own_vms(const Options& options) {
  return {balances_vms(options), [&options] { return read_vm_status(options.text("run-dir")); }};
}

Status await_vm_drain(const VmSource& source) {
  using Clock = std::chrono::steady_clock;
  const Result<local::VmStatus> at_start = source.read();
  if (!at_start || !is_balanced_by(*at_start)) {
    if (!source.is_configured) return {};
    if (!at_start) return at_start.error();
    return refusal("vmbalanced runs with other settings, and does not drain this node: restart it");
  }
  std::uint64_t last_move = 0;
  for (auto moved_at = Clock::now();; std::this_thread::sleep_for(std::chrono::seconds(1))) {
    DROVER_TRY(const local::VmStatus status, source.read());
    const std::uint64_t move = last_move_of(status);
    if (std::exchange(last_move, move) != move || status.migrating()) moved_at = Clock::now();
    Status empty = check_no_named_vms(status);
    if (empty && is_up_to_date(status, *at_start)) return report_unnamed_vms(status);
    if (!empty && Clock::now() - moved_at > kLongestVmPause) return empty;
  }
}

}  // namespace drover::mosctl

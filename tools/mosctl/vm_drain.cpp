#include "tools/mosctl/vm_drain.h"

#include <fmt/format.h>
#include <strings.h>

#include <thread>

#include "common/local/vm_status.h"
#include "common/text.h"

namespace drover::mosctl {
namespace {

/// For the drain to be gossiped, and for the leader's pause between two migrations.
constexpr auto kLongestVmPause = 6 * kVmPeriod;

bool is_balanced_host(const Options& options) {
  if (options.text("vm-balancing") != "on") return false;
  return std::ranges::any_of(
      split_words(options.text("vm-host"), "; \t"), [&](const std::string& word) {
        return ::strcasecmp(word.c_str(), options.text("node-name").c_str()) == 0;
      });
}

Status check_no_vms(const local::VmStatus& status) {
  for (const local::VmHost& host : status.hosts())
    if (host.node() == status.node() && !host.listed())
      return unreachable("cannot list this node's VMs: " + host.why_not());
  for (const local::Vm& vm : status.vms()) {
    if (!vm.named() || vm.host() != status.node()) continue;
    const bool is_known_here = status.leader() == status.node() || status.leader().empty();
    return refusal(
        fmt::format("VM {} is still here: {}", vm.name(),
                    is_known_here ? vm.note() : "see mosmon --vms on " + status.leader()));
  }
  return {};
}

}  // namespace

Status await_vm_drain(const Options& options) {
  using Clock = std::chrono::steady_clock;
  if (!is_balanced_host(options)) return {};
  std::uint64_t last_move = 0;
  for (auto moved_at = Clock::now();; std::this_thread::sleep_for(std::chrono::seconds(1))) {
    DROVER_TRY(const local::VmStatus status, read_vm_status(options.text("run-dir")));
    const std::uint64_t move = status.moves().empty() ? 0 : status.moves().rbegin()->id();
    if (std::exchange(last_move, move) != move || status.migrating()) moved_at = Clock::now();
    if (Status empty = check_no_vms(status); empty || Clock::now() - moved_at > kLongestVmPause)
      return empty;
  }
}

}  // namespace drover::mosctl

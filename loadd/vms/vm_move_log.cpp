#include "loadd/vms/vm_move_log.h"

#include <algorithm>

#include "common/clock.h"
#include "common/durable_file.h"
#include "common/foreign_words.h"
#include "common/local/vm_status.h"
#include "common/log.h"

namespace drover {

Result<VmMoveLog> VmMoveLog::open(const std::string& path) {
  VmMoveLog log(path);
  const auto text = read_small_file(path, kMostVmFileBytes);
  if (!text && text.error().code != ENOENT) return text.error();
  if (text && !log.history_.ParseFromString(*text))
    return malformed(path + ": damaged; remove it to start a new history");
  return log;
}

void VmMoveLog::begin(const local::VmMove& move) {
  log_info("migrating {} from {} to {}: {}", move.name(), move.from(), move.to(), move.reason());
  *history_.mutable_under_way() = move;
  history_.mutable_under_way()->set_when_ms(wall_clock_ms());
  save();
}

void VmMoveLog::end(const Status& outcome) {
  local::VmMove move = history_.under_way();
  history_.clear_under_way();
  move.set_duration_ms(std::max<std::int64_t>(0, wall_clock_ms() - move.when_ms()));
  if (outcome) {
    last_seen_[move.uuid()] = {move.to()};
  } else {
    move.set_error(plain_words(outcome.error().message()));
    log_warn("migration of {} to {} failed: {}", move.name(), move.to(), move.error());
  }
  append(std::move(move));
}

void VmMoveLog::observe(const std::vector<HostView>& hosts) {
  std::unordered_map<std::string, std::vector<const local::Vm*>> copies;
  for (const HostView& host : hosts)
    for (const local::Vm& vm : host.vms) copies[vm.uuid()].push_back(&vm);
  for (auto& [uuid, seen] : last_seen_) seen.age = copies.contains(uuid) ? 0 : seen.age + 1;
  std::erase_if(last_seen_, [](const auto& entry) { return entry.second.age > kMostMisses; });

  for (const auto& [uuid, vms] : copies) {
    const local::Vm& vm = *vms.front();
    if (vms.size() > 1 || !vm.running() || uuid == history_.under_way().uuid()) continue;
    const std::string before = std::exchange(last_seen_[uuid].host, vm.host());
    if (before.empty() || before == vm.host()) continue;
    local::VmMove move;
    move.set_uuid(uuid);
    move.set_name(vm.name());
    move.set_from(before);
    move.set_to(vm.host());
    move.set_reason("ordered elsewhere");
    append(std::move(move));
  }
}

void VmMoveLog::append(local::VmMove move) {
  if (move.error().empty()) log_info("{} is now on {}", move.name(), move.to());
  auto& moves = *history_.mutable_moves();
  move.set_id(moves.empty() ? 1 : moves.rbegin()->id() + 1);
  move.set_when_ms(wall_clock_ms());
  moves.Add(std::move(move));
  moves.DeleteSubrange(0, std::max(0, moves.size() - kMostMoves));
  save();
}

// A full disk is no reason to keep VMs on a host that is being drained.
void VmMoveLog::save() const {
  if (const Status saved = write_durably(path_, history_.SerializeAsString(), 0600); !saved)
    log_warn("history not saved: {}", saved.error().message());
}

}  // namespace drover

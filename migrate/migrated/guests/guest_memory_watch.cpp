#include "migrate/migrated/guests/guest_memory_watch.h"

#include <sys/sysinfo.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "common/log.h"
#include "common/privileges.h"
#include "common/process/proc_status.h"
#include "migrate/guest_pause.h"

namespace drover {
namespace {

/// A home that is in the middle of a move takes no note of the question.
constexpr std::chrono::milliseconds kAskForMemoryAgain{100};
/// A home answers every question while the guest is on its way. One that does not has refused.
constexpr std::chrono::milliseconds kAnswerPatience{1500};

std::optional<std::uint64_t> seccomp_filters(pid_t pid) {
  const auto status = ProcStatus::read(pid);
  return status ? status->decimal("Seccomp_filters") : std::nullopt;
}

/// A supervisor still reports "building" for up to a second after the commit. But it has only the
/// filters that it inherited from us until the whole image is there (states/arriving.cpp in
/// migrate/guest).
bool may_be_committed(pid_t supervisor) {
  const auto filters = seccomp_filters(supervisor);
  return !filters || filters != seccomp_filters(::getpid());
}

/// Then guests that reach their limit are swapped out, and none has to be killed.
bool can_swap(std::uint64_t bytes) {
  struct sysinfo info {};
  return ::sysinfo(&info) == 0 && std::uint64_t{info.freeswap} * info.mem_unit >= bytes;
}

}  // namespace

NodeMemory GuestMemoryWatch::node_memory() const {
  const NodeMemory node = read_node_memory(memory_cgroup_);
  if (most_bytes_ == 0) return node;
  std::uint64_t left = most_bytes_;
  for (const auto& [key, place] : table_.all())
    if (place->program) left -= std::min(left, place->bodies_rss());
  return {std::min(node.total, most_bytes_), std::min(node.available, left)};
}

void GuestMemoryWatch::watch_memory() {
  memory_check_.reset();
  if (table_.all().empty()) return;
  const NodeMemory memory = node_memory();
  memory_check_ = loop_.after(memory.next_check(), [this] { watch_memory(); });
  if (memory.is_short()) relieve_memory(memory);
  if (!memory.is_short())
    for (const auto& [key, place] : table_.all()) place->shortage.reset();
  if (is_personal_daemon()) return;
  const std::uint64_t used = read_cgroup_memory(guests_cgroup(memory_cgroup_)).used;
  // The limit stays what it was: a lower one would kill those that are about to leave.
  Status limited;
  if (!memory.is_short()) limited = limit_guests_memory(memory_cgroup_, memory.guests_limit(used));
  if (limited) limited = throttle_guests_memory(memory_cgroup_, memory.guests_throttle(used));
  if (!limited && !std::exchange(said_unlimited_, true))
    log_warn("guests run without a memory limit: {}", limited.error().message());
}

std::uint64_t GuestMemoryWatch::promised_memory() const {
  std::uint64_t sum = 0;
  for (const auto& [key, place] : table_.all()) {
    const bool arrives = !place->state.used() || place->last.status == GuestStatus::kBuilding;
    if (!arrives || place->state.ending()) continue;
    const std::uint64_t promised = place->request.memory_bytes();
    sum += promised - std::min(promised, place->bodies_rss());
  }
  return sum;
}

void GuestMemoryWatch::lift_limit() const {
  if (is_personal_daemon()) return;
  if (const Status lifted = lift_guests_memory_limit(memory_cgroup_); !lifted)
    log_warn("cannot remove the guests' memory limit: {}", lifted.error().message());
}

void GuestMemoryWatch::relieve_memory(const NodeMemory& memory) {
  table_.end_task_hosts("this node is short of memory");
  fail_arrivals();
  const auto now = EventLoop::Clock::now();
  std::vector<PlaceKey> keys;
  std::vector<GuestMemory> guests;
  bool frees_memory = false;
  for (const auto& [key, place] : table_.all()) {
    if (!place->state.used()) continue;
    frees_memory = frees_memory || place->state.ending();
    if (place->state.ending() && place->last.status == GuestStatus::kBuilding) continue;
    keys.push_back(key);
    guests.push_back(measure(*place, now));
  }
  if (!frees_memory) discard_held_guest();
  for (const std::size_t i : guests_to_send_home(memory, guests)) {
    Place& place = table_.at(keys[i]);
    if (!place.shortage || place.state.ending()) continue;
    GuestShortage& shortage = *place.shortage;
    pause_if_growing(place, guests[i], memory);
    if (!shortage.asked) {
      log_info("process {} of {} must leave: it uses {} MB, and this node has {} MB left",
               place.request.pid(), keys[i].home, guests[i].bytes >> 20, memory.available >> 20);
      shortage.unanswered_since = now;
    } else if (now - *shortage.asked < kAskForMemoryAgain) {
      continue;
    }
    shortage.asked = now;
    recalls_.ask_to_take_back(keys[i], place);
  }
}

/// A home cannot recall what has not arrived, and a move that fails before its commit costs the job
/// nothing.
void GuestMemoryWatch::fail_arrivals() {
  const std::string why = "this node is short of memory";
  for (const auto& [key, place] : table_.all()) {
    if (table_.is_own_job(key)) continue;
    if (!place->state.used()) table_.end_guest(key, why);
    if (place->state.ending() || place->last.status != GuestStatus::kBuilding) continue;
    const Program& supervisor = *place->program;
    if (may_be_committed(supervisor.pid())) continue;
    // Stopped, it cannot get to the commit between the look and the kill.
    supervisor.signal(SIGSTOP);
    if (may_be_committed(supervisor.pid()))
      supervisor.signal(SIGCONT);
    else
      table_.kill_guest(key, why);
  }
}

/// The largest of those that wait for their homes, and so cannot be sent away.
void GuestMemoryWatch::discard_held_guest() {
  const auto rank = [this](const auto& entry) {
    const GuestReport& last = entry.second->last;
    return std::pair(last.status == GuestStatus::kHeld && !table_.is_own_job(entry.first),
                     last.rss_bytes);
  };
  const auto largest = std::ranges::max_element(table_.all(), {}, rank);
  if (largest == table_.all().end() || !rank(*largest).first) return;
  table_.kill_guest(largest->first,
                    "its home node is not responding, and this node is short of memory");
}

/// Once in each check of a node that is short.
GuestMemory GuestMemoryWatch::measure(Place& place, EventLoop::Clock::time_point now) {
  const std::uint64_t bytes = place.bodies_rss();
  if (!place.shortage) place.shortage = GuestShortage{bytes, bytes, std::nullopt, now};
  GuestShortage& shortage = *place.shortage;
  GuestMemory guest;
  guest.asked = shortage.asked.has_value() || place.request.tasks();
  guest.bytes = guest.asked ? std::max(bytes, shortage.most_bytes) : bytes;
  guest.bytes_before = place.last.rss_bytes;
  const bool unanswered = guest.asked && now - shortage.unanswered_since > kAnswerPatience;
  guest.refused = unanswered || (place.not_recalled && !place.not_recalled->empty());
  guest.grown = bytes - std::min(bytes, shortage.first_bytes);
  shortage.most_bytes = guest.bytes;
  return guest;
}

/// One that no other node takes goes on if this one can swap it out.
void GuestMemoryWatch::pause_if_growing(Place& place, const GuestMemory& guest,
                                        const NodeMemory& memory) {
  bool& grows = place.shortage->grows;
  grows = (grows || guest.grows()) && !(guest.refused && can_swap(memory.reserve()));
  if (grows) place.program->signal(kPauseSignal);
}

}  // namespace drover

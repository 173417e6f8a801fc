// Guests that are to leave this node: what GuestPlaces does about them. Where they go is their
// homes' affair.
#include <fmt/format.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/foreign_words.h"
#include "common/log.h"
#include "common/process/proc_status.h"
#include "migrate/migrated/guests/guest_memory.h"
#include "migrate/migrated/guests/guest_places.h"
#include "migrate/process_status.h"
#include "migrate/process_tree.h"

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
/// filters that it inherited from us until the whole image is there (Guest::take_image).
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

void GuestPlaces::drain() {
  drain_again_.reset();
  if (!context_.policy.draining() || places_.empty()) return;
  end_task_hosts("this node is being drained");
  std::vector<PlaceKey> unused;
  for (const auto& [key, place] : places_) {
    if (is_own_job(key)) continue;
    if (!place->state.used() || place->last.status == GuestStatus::kHeld)
      unused.push_back(key);
    else if (!place->state.ending())
      ask_to_take_back(key, *place);
  }
  for (const PlaceKey& key : unused) end_guest(key, "this node is being drained");
  drain_again_ = context_.loop.after(kDrainAgain, [this] { drain(); });
}

void GuestPlaces::end_task_hosts(const std::string& why) {
  for (const auto& [key, place] : places_)
    if (place->request.tasks()) kill_guest(key, why);
}

void GuestPlaces::relieve(const std::string& why) {
  // One whose home has refused is asked for only if there is no other.
  const auto worth = [](const Place& place) {
    return std::pair(!place.not_recalled, place.last.rss_bytes);
  };
  auto chosen = places_.end();
  for (auto one = places_.begin(); one != places_.end(); ++one) {
    if (is_own_job(one->first) || one->second->last.status == GuestStatus::kHeld) continue;
    const Place& place = *one->second;
    const bool stays = place.state.used() && !place.state.ending() && place.not_recalled != "";
    if (stays && (chosen == places_.end() || worth(place) > worth(*chosen->second))) chosen = one;
  }
  if (chosen == places_.end()) return;
  if (chosen->second->request.tasks()) return kill_guest(chosen->first, why);
  log_info("process {} of {} must leave: {}", chosen->second->request.pid(),
           std::get<0>(chosen->first), why);
  ask_to_take_back(chosen->first, *chosen->second);
}

/// As long as there are guests (guest_memory.h).
void GuestPlaces::watch_memory() {
  memory_check_.reset();
  if (places_.empty()) return;
  const NodeMemory memory = read_node_memory(memory_cgroup_);
  memory_check_ = context_.loop.after(memory.next_check(), [this] { watch_memory(); });
  // The limit stays what it was then: a lower one would kill those that are about to leave.
  if (memory.is_short()) return relieve_memory(memory);
  for (const auto& [key, place] : places_) place->shortage.reset();
  const std::uint64_t used = read_cgroup_memory(guests_cgroup(memory_cgroup_)).used;
  const Status limited = limit_guests_memory(memory_cgroup_, memory.guests_limit(used));
  if (!limited && !std::exchange(said_unlimited_, true))
    log_warn("guests run without a memory limit: {}", limited.error().message());
}

void GuestPlaces::relieve_memory(const NodeMemory& memory) {
  end_task_hosts("this node is short of memory");
  fail_arrivals();
  const auto now = EventLoop::Clock::now();
  std::vector<PlaceKey> keys;
  std::vector<GuestMemory> guests;
  bool frees_memory = false;
  for (const auto& [key, place] : places_) {
    if (!place->state.used()) continue;
    frees_memory = frees_memory || place->state.ending();
    if (place->state.ending() && place->last.status == GuestStatus::kBuilding) continue;
    keys.push_back(key);
    guests.push_back(measure(*place, now));
  }
  if (!frees_memory && !discard_held_guest()) kill_grower(memory, keys, guests);
  for (const std::size_t i : guests_to_send_home(memory, guests)) {
    Place& place = *places_.at(keys[i]);
    if (!place.shortage || place.state.ending()) continue;
    Shortage& shortage = *place.shortage;
    const bool begins_to_grow =
        guests[i].grows() && !can_swap(memory.reserve()) && !std::exchange(shortage.grows, true);
    if (!shortage.asked) {
      log_info("process {} of {} must leave: it uses {} MB, and this node has {} MB left",
               place.request.pid(), std::get<0>(keys[i]), guests[i].bytes >> 20,
               memory.available >> 20);
      shortage.unanswered_since = now;
    } else if (!begins_to_grow && now - *shortage.asked < kAskForMemoryAgain) {
      continue;
    }
    shortage.asked = now;
    ask_to_take_back(keys[i], place);
  }
}

/// What has been admitted and has not arrived yet, in bytes.
std::uint64_t GuestPlaces::promised_memory() const {
  std::uint64_t sum = 0;
  for (const auto& [key, place] : places_) {
    const bool arrives = !place->state.used() || place->last.status == GuestStatus::kBuilding;
    if (!arrives || place->state.ending()) continue;
    const std::uint64_t promised = place->request.memory_bytes();
    sum += promised - std::min(promised, bodies_rss(*place));
  }
  return sum;
}

/// A home cannot recall what has not arrived, and a move that fails before its commit costs the job
/// nothing.
void GuestPlaces::fail_arrivals() {
  const std::string why = "this node is short of memory";
  for (const auto& [key, place] : places_) {
    if (is_own_job(key)) continue;
    if (!place->state.used()) end_guest(key, why);
    if (place->state.ending() || place->last.status != GuestStatus::kBuilding) continue;
    const Program& supervisor = *place->program;
    if (may_be_committed(supervisor.pid())) continue;
    // Stopped, it cannot get to the commit between the look and the kill.
    supervisor.signal(SIGSTOP);
    if (may_be_committed(supervisor.pid()))
      supervisor.signal(SIGCONT);
    else
      kill_guest(key, why);
  }
}

/// The largest of those that wait for their homes, and so cannot be sent away. False if there is
/// none.
bool GuestPlaces::discard_held_guest() {
  const auto rank = [this](const auto& entry) {
    const Report& last = entry.second->last;
    return std::pair(last.status == GuestStatus::kHeld && !is_own_job(entry.first), last.rss_bytes);
  };
  const auto largest = std::ranges::max_element(places_, {}, rank);
  if (largest == places_.end() || !rank(*largest).first) return false;
  kill_guest(largest->first, "its home node is not responding, and this node is short of memory");
  return true;
}

/// Once in each check of a node that is short.
GuestMemory GuestPlaces::measure(Place& place, EventLoop::Clock::time_point now) {
  const std::uint64_t bytes = bodies_rss(place);
  if (!place.shortage) place.shortage = Shortage{bytes, bytes, std::nullopt, now};
  Shortage& shortage = *place.shortage;
  GuestMemory guest;
  guest.asked = shortage.asked.has_value() || place.request.tasks();
  guest.bytes = guest.asked ? std::max(bytes, shortage.most_bytes) : bytes;
  guest.bytes_before = place.last.rss_bytes;
  const bool unanswered = guest.asked && now - shortage.unanswered_since > kAnswerPatience;
  guest.refused = unanswered || (place.not_recalled && !place.not_recalled->empty());
  guest.grown = bytes - std::min(bytes, shortage.first_bytes);
  guest.step = bytes - std::min(bytes, shortage.most_bytes);
  shortage.most_bytes = guest.bytes;
  return guest;
}

void GuestPlaces::kill_grower(const NodeMemory& memory, const std::vector<PlaceKey>& keys,
                              const std::vector<GuestMemory>& guests) {
  if (can_swap(memory.reserve())) return;
  const CgroupMemory all = read_cgroup_memory(guests_cgroup(memory_cgroup_));
  if (const auto grower = guest_to_kill(memory, all.limit - std::min(all.limit, all.used), guests))
    kill_guest(keys[*grower], "it has grown to the guests' memory limit");
}

/// Its own uid's processes below a guest (its sandbox's init has another).
std::vector<ProcessStatus> GuestPlaces::bodies(const Place& place) {
  std::vector<ProcessStatus> found;
  for (const pid_t init : children_of(place.program->pid()))
    for (const pid_t body : children_of(init))
      if (auto process = read_process(body); process && process->uids[0] == place.outer_uid)
        found.push_back(*std::move(process));
  return found;
}

std::uint64_t GuestPlaces::bodies_rss(const Place& place) {
  if (place.request.tasks()) return place.last.rss_bytes;
  std::uint64_t sum = 0;
  for (const ProcessStatus& body : bodies(place)) sum += body.rss_bytes;
  return sum;
}

void GuestPlaces::ask_to_take_back(const PlaceKey& key, Place& place) {
  const auto& [home, job, epoch] = key;
  const auto spoken = questions_.spoken().find(home);
  if (spoken != questions_.spoken().end() && spoken->second.newest < kFirstWithTakeBack) {
    place.not_recalled =
        "its home node speaks " + in_words(spoken->second) + ", which cannot recall it on request";
    return;
  }
  peer::PeerMessage message;
  message.mutable_take_back()->set_job(job);
  message.mutable_take_back()->set_epoch(epoch);
  message.mutable_take_back()->set_pause(place.shortage && place.shortage->grows);
  questions_.tell(home, std::move(message));
}

void GuestPlaces::recalled(const std::string& from, const peer::Recalled& answer) {
  const auto found = places_.find({from, answer.job(), answer.epoch()});
  if (found == places_.end()) return;
  Place& place = *found->second;
  place.not_recalled = plain_words(answer.why_not());
  place.answered_at = EventLoop::Clock::now();
  if (place.shortage) place.shortage->unanswered_since = EventLoop::Clock::now();
}

Remaining GuestPlaces::remaining() const {
  constexpr std::chrono::seconds kAnswerLasts{50};  // a home that is up repeats it
  Remaining remaining;
  for (const auto& [key, place] : places_) {
    if (is_own_job(key)) continue;
    const bool leaves = place->state.ending() || !place->state.used() || place->not_recalled == "";
    const bool is_stale =
        place->not_recalled && EventLoop::Clock::now() - place->answered_at > kAnswerLasts;
    remaining.moving = remaining.moving || (leaves && !is_stale);
    remaining.bytes += place->last.rss_bytes;
    std::string words =
        place->request.tasks()
            ? "a task-host of " + std::get<0>(key)
            : fmt::format("process {} of {}", place->request.pid(), std::get<0>(key));
    if (leaves)
      words += " is leaving";
    else
      words += ": " + (place->not_recalled.value_or("its home node has not replied"));
    remaining.words.push_back(std::move(words));
  }
  return remaining;
}

}  // namespace drover

#include "migrate/migrated/guests/guest_recalls.h"

#include <fmt/format.h>

#include "common/foreign_words.h"
#include "common/log.h"

namespace drover {

void GuestRecalls::drain() {
  drain_again_.reset();
  if (!context_.policy.sends_guests_away() || table_.all().empty()) return;
  table_.end_task_hosts("this node is being drained");
  std::vector<PlaceKey> unused;
  for (const auto& [key, place] : table_.all()) {
    if (table_.is_own_job(key)) continue;
    if (!place->state.used() || place->last.status == GuestStatus::kHeld)
      unused.push_back(key);
    else if (!place->state.ending())
      ask_to_take_back(key, *place);
  }
  for (const PlaceKey& key : unused) table_.end_guest(key, "this node is being drained");
  drain_again_ = context_.loop.after(kDrainAgain, [this] { drain(); });
}

void GuestRecalls::relieve(const std::string& why) {
  // One whose home has refused is asked for only if there is no other.
  const auto worth = [](const Place& place) {
    return std::pair(!place.not_recalled, place.last.rss_bytes);
  };
  auto chosen = table_.all().end();
  for (auto one = table_.all().begin(); one != table_.all().end(); ++one) {
    if (table_.is_own_job(one->first) || one->second->last.status == GuestStatus::kHeld) continue;
    const Place& place = *one->second;
    const bool stays = place.state.used() && !place.state.ending() && place.not_recalled != "";
    if (stays && (chosen == table_.all().end() || worth(place) > worth(*chosen->second)))
      chosen = one;
  }
  if (chosen == table_.all().end()) return;
  if (chosen->second->request.tasks()) return table_.kill_guest(chosen->first, why);
  log_info("process {} of {} must leave: {}", chosen->second->request.pid(), chosen->first.home,
           why);
  ask_to_take_back(chosen->first, *chosen->second);
}

void GuestRecalls::ask_to_take_back(const PlaceKey& key, Place& place) {
  const auto& [home, job, epoch] = key;
  peer::PeerMessage message;
  message.mutable_take_back()->set_job(job);
  message.mutable_take_back()->set_epoch(epoch);
  message.mutable_take_back()->set_pause(place.shortage && place.shortage->grows);
  questions_.tell(home, std::move(message));
}

void GuestRecalls::recalled(const std::string& from, const peer::Recalled& answer) {
  const auto found = table_.all().find({from, answer.job(), answer.epoch()});
  if (found == table_.all().end()) return;
  Place& place = *found->second;
  place.not_recalled = plain_words(answer.why_not());
  place.answered_at = EventLoop::Clock::now();
  if (place.shortage) place.shortage->unanswered_since = EventLoop::Clock::now();
}

Remaining GuestRecalls::remaining() const {
  constexpr std::chrono::seconds kAnswerLasts{50};  // a home that is up repeats it
  Remaining remaining;
  for (const auto& [key, place] : table_.all()) {
    if (table_.is_own_job(key)) continue;
    const bool leaves = place->state.ending() || !place->state.used() || place->not_recalled == "";
    const bool is_stale =
        place->not_recalled && EventLoop::Clock::now() - place->answered_at > kAnswerLasts;
    remaining.moving = remaining.moving || (leaves && !is_stale);
    remaining.bytes += place->last.rss_bytes;
    std::string words = place->request.tasks()
                            ? "a task-host of " + key.home
                            : fmt::format("process {} of {}", place->request.pid(), key.home);
    if (leaves)
      words += " is leaving";
    else
      words += ": " + (place->not_recalled.value_or("its home node has not replied"));
    remaining.words.push_back(std::move(words));
  }
  return remaining;
}

}  // namespace drover

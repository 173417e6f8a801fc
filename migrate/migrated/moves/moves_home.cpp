// Jobs that are not to be where they are: what Moves does until they have come home.
#include <fmt/format.h>

#include "common/log.h"
#include "migrate/migrated/jobs/lost_processes.h"
#include "migrate/migrated/moves/moves.h"

namespace drover {

void Moves::distrust(const std::string& node) {
  for (const JobPtr& job : jobs_.jobs()) {
    const auto found = moves_.find(job->id);
    const MovePtr move = found == moves_.end() ? nullptr : found->second;
    const bool goes_there = move && move->target == node;
    if (goes_there || job->where == node) unwanted(job, node, UnwantedPlace::Why::kDistrusted);
    if (job->where == node) hurry(*job);
    if (goes_there && !move->ordered) fail(move, node_refusal(node + " is no longer trusted"));
  }
  bring_home();
}

void Moves::take_back(const JobPtr& job, const std::string& node) {
  const auto known = unwanted_places_.find(job->id);
  // For one that is only called home, the node is not told how that goes.
  const bool seen_to = known != unwanted_places_.end() && known->second.node == node &&
                       known->second.why != UnwantedPlace::Why::kCalledHome;
  if (job->away() && !seen_to) {
    unwanted(job, node, UnwantedPlace::Why::kSentBack);
    bring_home();
  }
  if (job->moving()) tell_recalled(*job, node, "");
  if (job->where == node) hurry(*job);
}

void Moves::call_home() {
  for (const JobPtr& job : jobs_.jobs()) {
    stop_going_back(*job);
    const auto found = moves_.find(job->id);
    const bool comes = job->state == JobState::kComingHome;
    if (found != moves_.end() && !comes)
      unwanted(job, found->second->target, UnwantedPlace::Why::kCalledHome);
    else if (job->away())
      unwanted(job, job->where, UnwantedPlace::Why::kCalledHome);
  }
  bring_home();
}

void Moves::end_call_home() {
  std::erase_if(unwanted_places_, [](const auto& entry) {
    return entry.second.why == UnwantedPlace::Why::kCalledHome;
  });
}

Remaining Moves::away() const {
  Remaining remaining;
  for (const JobPtr& job : jobs_.jobs()) {
    if (!job->away() && !job->moving()) continue;
    remaining.moving = remaining.moving || job->moving();
    std::string words = fmt::format("process {} on {}", job->pid, job->where);
    if (job->moving())
      words += " is being moved";
    else if (!job->last_refusal.empty())
      words += " " + job->last_refusal;
    remaining.words.push_back(std::move(words));
  }
  return remaining;
}

void Moves::unwanted(const JobPtr& job, const std::string& node, UnwantedPlace::Why why) {
  const auto known = unwanted_places_.find(job->id);
  // Distrust outweighs the rest: what such a node sends is not wanted.
  if (known != unwanted_places_.end() && known->second.node == node &&
      known->second.why == UnwantedPlace::Why::kDistrusted)
    return;
  unwanted_places_.insert_or_assign(job->id, UnwantedPlace{node, why});
}

bool Moves::is_distrusted(const Job& job) const {
  const auto found = unwanted_places_.find(job.id);
  return found != unwanted_places_.end() && found->second.why == UnwantedPlace::Why::kDistrusted;
}

/// A move that is under way is let end first: only then is it known where the process is.
void Moves::bring_home() {
  const auto reason = [](const UnwantedPlace& place) {
    switch (place.why) {
      case UnwantedPlace::Why::kDistrusted:
        return place.node + " is no longer trusted";
      case UnwantedPlace::Why::kSentBack:
        return place.node + " is sending its guests away";
      case UnwantedPlace::Why::kCalledHome:
        break;
    }
    return std::string("called home");
  };
  const auto places = unwanted_places_;  // a homecoming that fails at once changes nothing here
  for (const auto& [id, place] : places) {
    const JobPtr job = jobs_.find(id);
    if (moves_.count(id) || (job && job->moving())) continue;
    // One that was called home while it was on its way may have stayed where it was.
    const bool anywhere = place.why == UnwantedPlace::Why::kCalledHome;
    if (job && job->away() && (anywhere || job->where == place.node))
      migrate(job, kHomeTarget, MoveReason::automatic(reason(place)),
              [this, job, place = place, anywhere,
               why = reason(place)](const Result<local::Migrated>& moved) {
                if (moved && !anywhere) sent_home(*job, place.node, why);
                if (!moved && place.why == UnwantedPlace::Why::kSentBack)
                  tell_recalled(*job, place.node, moved.error().message());
              });
    else
      unwanted_places_.erase(id);
  }
  next_try_.reset();
  if (!unwanted_places_.empty())
    next_try_ = context_.loop.after(kNextTry, [this] { bring_home(); });
}

void Moves::note_loss(Job& job) const {
  note_lost_process(jobs_, job);
  if (job.options.on_loss == OnLoss::kRestart) checkpoints_.end_job(job);
}

void Moves::tell_recalled(const Job& job, const std::string& node, const std::string& why_not) {
  peer::PeerMessage message;
  message.mutable_recalled()->set_job(job.id);
  message.mutable_recalled()->set_epoch(job.body_epoch);
  message.mutable_recalled()->set_why_not(why_not);
  questions_->tell(node, std::move(message));
}

}  // namespace drover

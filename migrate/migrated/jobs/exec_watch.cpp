#include "migrate/migrated/jobs/exec_watch.h"

#include "migrate/migrated/jobs/jobs.h"

namespace drover {

void ExecWatch::await(std::set<Program> programs, Answer answer) {
  programs_ = std::move(programs);
  if (const Answer earlier = std::exchange(answer_, std::move(answer))) earlier({});
  tell();
}

void ExecWatch::take(std::span<const ProcessEvent> events) {
  if (programs_.empty()) return;
  for (const ProcessEvent& event : events) {
    if (event.kind != ProcessEvent::Kind::kExec) continue;
    const Lineage::Member* const member = lineage_.find(event.pid, 0);
    if (member == nullptr || !wants({member->root->uid, event.command})) continue;
    last_ = EventLoop::Clock::now();
    untold_[event.pid] = last_ + kToldWithin;
  }
  tell();
}

void ExecWatch::tell() {
  const auto now = EventLoop::Clock::now();
  std::vector<pid_t> told;
  std::erase_if(untold_, [&](const auto& entry) {
    const Lineage::Member* const member = lineage_.find(entry.first, 0);
    if (member == nullptr || member->ended_ns != 0 || entry.second < now) return true;
    const Job* const own = member->has_record() ? member->job.get() : nullptr;
    if (own != nullptr && own->state == JobState::kLeaving) return true;
    if (!answer_ || (own != nullptr && own->deputy)) return false;
    told.push_back(entry.first);
    return true;
  });
  if (!told.empty())
    std::exchange(answer_, nullptr)(told);
  else if (answer_ && !untold_.empty())
    again_ = loop_.after(kDeputyCheck, [this] { tell(); });
}

}  // namespace drover

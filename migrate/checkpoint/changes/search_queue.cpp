#include "migrate/checkpoint/changes/search_queue.h"

#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {

void SearchQueue::add(const std::string& top, dev_t device, bool has_server) {
  if (!has_server_.try_emplace({top, device}, has_server).second) return;
  waiting_.push_back(top);
  partly_watched_.insert(top);
  if (has_server) with_gaps_.insert(top);
  added_at_ = Clock::now();
}

// The innermost top comes last.
void SearchQueue::note_gap(const std::string& path) {
  std::string innermost = path;
  for (const auto& [top, has_server] : has_server_)
    if (is_within(path, top.first)) innermost = top.first;
  with_gaps_.insert(innermost);
  partly_watched_.insert(innermost);
}

void SearchQueue::repeat() {
  if (!waiting_.empty() || Clock::now() < repeat_at_) return;
  for (const auto& [top, has_server] : has_server_)
    if (has_server) waiting_.push_back(top.first);
}

void SearchQueue::take_turn(const DirectorySearch::Visit& visit) {
  if (waiting_.empty()) return;
  const auto began = Clock::now();
  while (!waiting_.empty() && Clock::now() - began < kLongestTurn) {
    if (!search_) search_.emplace(waiting_.front(), kMostEntries);
    if (search_->step(visit)) continue;
    note_left_out(search_->left_out());
    if (search_->is_cut_short()) note_gap(waiting_.front());
    if (!with_gaps_.contains(waiting_.front())) partly_watched_.erase(waiting_.front());
    search_.reset();
    waiting_.pop_front();
  }
  repeat_at_ = std::max(repeat_at_, began) + kRepeatOneIn * (Clock::now() - began);
}

}  // namespace drover::checkpoint

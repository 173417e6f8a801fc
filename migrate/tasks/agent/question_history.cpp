#include "migrate/tasks/agent/question_history.h"

#include <algorithm>

#include "migrate/tasks/stamps.h"

namespace drover::tasks {

std::vector<wire::Question> QuestionHistory::take(const wire::Question& asked, bool is_of_software,
                                                  Covered& covered) {
  const std::uint64_t key = checksum(key_of(asked));
  const std::lock_guard lock(mutex_);
  if (places_.size() > 2 * kMostQuestions)
    std::erase_if(places_, [](const auto& entry) { return entry.second == kAskedOnce; });
  const auto [entry, is_new] = places_.try_emplace(key, kAskedOnce);
  std::size_t& place = entry->second;
  if (place == kAskedOnce) {
    if ((is_new && !is_of_software) || questions_.size() == kMostQuestions ||
        path_bytes_ > kMostPathBytes)
      return {};
    place = questions_.size();
    questions_.push_back(asked);
    path_bytes_ += asked.path().size();
  }
  covered.resize(questions_.size());
  // A node that asks again has been told of a change, and still has the rest.
  if (covered[place]) return {};
  covered[place] = true;
  std::vector<wire::Question> next;
  for (std::size_t at = place + 1; at < std::min(place + 1 + kWindow, questions_.size()); ++at) {
    if (!covered[at]) next.push_back(questions_[at]);
    covered[at] = true;
  }
  return next;
}

}  // namespace drover::tasks

// The questions that nodes have asked about files which many tasks use, in their first order. A
// node that asks one of them is likely to ask those behind it next, and an answer that is sent
// along costs home a tenth of a round trip. Any thread may use it.
#pragma once

#include <mutex>
#include <unordered_map>
#include <vector>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class QuestionHistory {
 public:
  /// So many are looked at behind a question.
  static constexpr std::size_t kWindow = 256;
  /// Further ones are not remembered. It lasts only as long as the agent.
  static constexpr std::size_t kMostQuestions = 100'000, kMostPathBytes = 16 << 20;

  /// For one node: by their places in the history, those that it has asked or been offered.
  using Covered = std::vector<bool>;

  /// Notes a question, and gives those behind it that are not covered yet. One that is not about
  /// software is remembered only when it recurs: most names of data are used by one task.
  std::vector<wire::Question> take(const wire::Question& asked, bool is_of_software,
                                   Covered& covered);

 private:
  static constexpr std::size_t kAskedOnce = SIZE_MAX;

  std::mutex mutex_;
  std::vector<wire::Question> questions_;
  std::size_t path_bytes_ = 0;
  std::unordered_map<std::uint64_t, std::size_t> places_;  // by checksum
};

}  // namespace drover::tasks

// Home's answers to a node's questions: those that it has sent ahead, and else new ones. Any thread
// may use it.
#pragma once

#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <unordered_set>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class HomeAnswers {
 public:
  /// Of answers that have come unasked and are not used yet. Beyond, those are forgotten.
  static constexpr std::size_t kMostForeseenBytes = 64 << 20;
  /// That are known to exist. Beyond, home is asked for missing names again.
  static constexpr std::size_t kMostPresentNames = 1'000'000, kMostCompleteDirectories = 50'000;

  /// Gets the answer once, in any thread, and must not wait.
  using Take = std::function<void(wire::Answer)>;
  /// Sends a question home.
  using Post = std::function<void(const wire::Question&, Take)>;
  explicit HomeAnswers(Post post) : post_(std::move(post)) {}

  /// Waits for it.
  wire::Answer ask(const wire::Question& question);
  /// Nothing if that would take a round trip.
  std::optional<wire::Answer> at_hand(const wire::Question& question);
  void post(const wire::Question& question, Take take) const { post_(question, std::move(take)); }

  /// Keeps the answer for when it is asked.
  void learn(wire::Foreseen foreseen);
  /// A path that ends with a slash stands for all below it.
  void forget(const wire::Stale& stale);

  /// Of the calling thread: the questions that went home when it needed their answers.
  static std::uint64_t& round_trips();

 private:
  void add_present(std::string_view directory, std::uint32_t name);
  bool is_missing(std::string_view path) const;

  Post post_;
  std::mutex mutex_;                              // for the rest
  std::map<std::string, wire::Answer> foreseen_;  // by key_of
  std::size_t foreseen_bytes_ = 0;                // since it was last empty
  /// Directories, with a slash at their end, that have no names but those in `present_`.
  std::set<std::string, std::less<>> complete_;
  std::unordered_set<std::uint64_t> present_;
};

}  // namespace drover::tasks

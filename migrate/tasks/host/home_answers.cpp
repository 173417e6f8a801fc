#include "migrate/tasks/host/home_answers.h"

#include <future>

#include "migrate/tasks/stamps.h"

namespace drover::tasks {

wire::Answer HomeAnswers::ask(const wire::Question& question) {
  if (auto known = at_hand(question)) return *std::move(known);
  ++round_trips();
  const auto promise = std::make_shared<std::promise<wire::Answer>>();
  std::future<wire::Answer> answer = promise->get_future();
  post(question, [promise](wire::Answer given) { promise->set_value(std::move(given)); });
  return answer.get();
}

std::optional<wire::Answer> HomeAnswers::at_hand(const wire::Question& question) {
  const std::lock_guard lock(mutex_);
  if (auto known = foreseen_.extract(key_of(question))) return std::move(known.mapped());
  if (question.kind() != wire::Question::NAME || !is_missing(question.path())) return std::nullopt;
  wire::Answer answer;
  answer.set_error(ENOENT);
  answer.set_is_watched(true);
  return answer;
}

void HomeAnswers::learn(wire::Foreseen foreseen) {
  const std::lock_guard lock(mutex_);
  if (foreseen.question().kind() == wire::Question::NAMES) {
    const std::string& directory = foreseen.question().path();
    if (complete_.size() >= kMostCompleteDirectories) complete_.clear();
    complete_.insert(directory + "/");
    for (const std::uint32_t name : foreseen.answer().names()) add_present(directory, name);
    return;
  }
  if (foreseen_bytes_ > kMostForeseenBytes) foreseen_.clear();
  if (foreseen_.empty()) foreseen_bytes_ = 0;
  foreseen_bytes_ += foreseen.ByteSizeLong() + sizeof foreseen;
  foreseen_[key_of(foreseen.question())] = std::move(*foreseen.mutable_answer());
}

// Word of a new name may overtake the older names of its directory, so it is noted in any case.
void HomeAnswers::forget(const wire::Stale& stale) {
  const std::lock_guard lock(mutex_);
  if (stale.all()) {
    foreseen_.clear();
    complete_.clear();
  }
  for (const std::string& directory : stale.busy_directories()) complete_.erase(directory + "/");
  for (const std::string& path : stale.paths()) {
    const bool is_tree = path.ends_with('/');
    erase_with_prefix(foreseen_, is_tree ? path : path + '\0');
    if (is_tree)
      erase_with_prefix(complete_, path);
    else
      add_present(directory_of(path), name_hash(name_of(path)));
  }
}

std::uint64_t& HomeAnswers::round_trips() {
  thread_local std::uint64_t count = 0;
  return count;
}

void HomeAnswers::add_present(std::string_view directory, std::uint32_t name) {
  if (present_.size() >= kMostPresentNames) {
    present_.clear();
    complete_.clear();
  }
  present_.insert(checksum(directory) + name);
}

bool HomeAnswers::is_missing(std::string_view path) const {
  const std::string_view directory = directory_of(path);
  return complete_.contains(path.substr(0, directory.size() + 1)) &&
         !present_.contains(checksum(directory) + name_hash(name_of(path)));
}

}  // namespace drover::tasks

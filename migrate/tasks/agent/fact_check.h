// Compares what a task was told with how things are.
#pragma once

#include <set>

#include "migrate/tasks/task.h"

namespace drover::tasks {

/// For one pass over the facts: it keeps the last directory open.
class FactCheck {
 public:
  /// `claimed`: names that the commit has made, and that count as missing.
  explicit FactCheck(const std::set<std::string>& claimed) : claimed_(claimed) {}

  bool holds(const wire::Fact& fact);

 private:
  std::optional<std::uint64_t> value_of_name(const wire::Fact& fact);
  std::optional<std::uint64_t> value_of_listing(const std::string& path) const;

  const std::set<std::string>& claimed_;
  std::optional<std::string> path_;
  OwnedFd directory_;
};

}  // namespace drover::tasks

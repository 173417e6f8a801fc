#include "migrate/tasks/agent/fact_check.h"

#include <fcntl.h>

#include "migrate/tasks/agent/local_files.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

std::optional<std::uint64_t> value_of_part(const wire::Fact& fact) {
  const OwnedFd file = open_exactly(fact.path(), O_RDONLY);
  struct stat status {};
  if (::fstat(file.get(), &status) < 0) return std::nullopt;
  const auto bytes = read_part(file, fact.number(), status.st_size);
  return bytes ? std::optional(checksum(*bytes)) : std::nullopt;
}

}  // namespace

bool FactCheck::holds(const wire::Fact& fact) {
  if (fact.kind() == wire::Fact::PART) return value_of_part(fact) == fact.value();
  if (fact.kind() == wire::Fact::LISTING) return value_of_listing(fact.path()) == fact.value();
  return claimed_.contains(fact.path()) || holds_of_name(fact);
}

bool FactCheck::holds_of_name(const wire::Fact& fact) {
  if (const std::string_view directory = directory_of(fact.path()); path_ != directory)
    directory_ = open_exactly(path_.emplace(directory), O_PATH | O_DIRECTORY);
  if (!directory_) return fact.kind() == wire::Fact::CONTENT;
  const char* const name = fact.path().empty() ? "." : &fact.path()[path_->size() + 1];
  struct stat status {};
  if (::fstatat(directory_.get(), name, &status, AT_SYMLINK_NOFOLLOW) < 0)
    return errno == ENOENT && holds_for(fact, nullptr, "", user_);
  const std::string target = S_ISLNK(status.st_mode) ? link_target(directory_.get(), name) : "";
  return holds_for(fact, &status, target, user_);
}

std::optional<std::uint64_t> FactCheck::value_of_listing(const std::string& path) {
  if (!changed_) {
    changed_.emplace();
    for (const wire::Fact& fact : log_.facts())
      if (fact.is_changed()) changed_->insert(fact.path());
  }
  const auto entries = list_directory(path);
  if (!entries) return std::nullopt;
  std::uint64_t sum = 0;
  for (const wire::Entry& entry : *entries)
    if (!changed_->contains(path + "/" + entry.name()))
      sum += listing_stamp(entry.name(), entry.type());
  return sum;
}

}  // namespace drover::tasks

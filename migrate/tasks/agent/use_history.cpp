#include "migrate/tasks/agent/use_history.h"

#include <malloc.h>

#include <algorithm>
#include <climits>

#include "migrate/contentd/system_files.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

/// What a use and a record take in memory besides their paths, about.
constexpr std::size_t kBytesOfUse = 128, kBytesOfRecord = 256;
constexpr std::size_t kMostUsedOnce = 200'000;

bool is_about_name(const wire::Fact& fact) {
  return fact.kind() == wire::Fact::WHOLE || fact.kind() == wire::Fact::IDENTITY ||
         fact.kind() == wire::Fact::REPLACEABLE;
}

bool may_be_missing(const wire::Fact& fact) {
  return fact.kind() == wire::Fact::REPLACEABLE || fact.value() == 0;
}

std::uint64_t key_of_use(std::string_view path, bool has_missed) {
  return checksum(path) + (has_missed ? 1 : 0);
}

/// Gives the number of parts that are new to the use.
std::size_t update(wire::Use& use, const wire::Fact& fact) {
  use.set_is_listed(use.is_listed() || fact.is_listed());
  if (fact.read_parts().empty()) return 0;
  use.set_stamp(fact.value());
  const int before = use.parts_size();
  if (std::ranges::includes(use.parts(), fact.read_parts())) return 0;
  std::vector<std::uint32_t> all;
  std::ranges::set_union(use.parts(), fact.read_parts(), std::back_inserter(all));
  all.resize(std::min<std::size_t>(all.size(), UseHistory::kMostParts));
  use.mutable_parts()->Assign(all.begin(), all.end());
  return static_cast<std::size_t>(use.parts_size() - before);
}

/// The file holds a checksum of the rest, since a crash or a second agent may tear it.
std::optional<wire::StoredUses> load(const OwnedFd& file) {
  struct stat status {};
  if (::fstat(file.get(), &status) < 0 || std::cmp_less(status.st_size, sizeof(std::uint64_t)) ||
      std::cmp_greater(status.st_size, 2 * UseHistory::kMostBytes))
    return std::nullopt;
  std::string bytes(status.st_size, '\0');
  if (::pread(file.get(), bytes.data(), bytes.size(), 0) != std::ssize(bytes)) return std::nullopt;
  const std::string_view rest = std::string_view(bytes).substr(sizeof(std::uint64_t));
  wire::StoredUses stored;
  if (!bytes.starts_with(packed(checksum(rest))) ||
      !stored.ParseFromArray(rest.data(), static_cast<int>(rest.size())))
    return std::nullopt;
  return stored;
}

}  // namespace

UseHistory::Keys UseHistory::Keys::of(const wire::AgentOrder& order) {
  const std::string kind =
      packed(order.kind()) + order.job_nodes() + '\0' + order.start().directory() + '\0';
  return {checksum(kind), checksum(kind + '\0' + order.start().arguments())};
}

UseHistory::UseHistory(OwnedFd file) : file_(std::move(file)) {
  auto stored = load(file_);
  if (!stored) return;
  for (wire::UseRecord& one : *stored->mutable_records()) {
    Record& loaded = record(one.key());
    loaded.stored.set_tasks(one.tasks());
    for (wire::Use& use : *one.mutable_uses())
      if (use.task() + kMostTasksWithoutUse > one.tasks()) add(loaded, std::move(use));
  }
  trim();
}

UseHistory::Expected UseHistory::expected(const Keys& keys, Offered& offered) {
  const std::lock_guard lock(mutex_);
  Expected uses;
  if (const auto kind = by_key_.find(keys.kind); kind != by_key_.end()) {
    const auto& all = kind->second->stored.uses();
    if (offered.size() > by_key_.size()) offered.clear();
    const int known = std::exchange(offered[keys.kind], all.size());
    uses.of_kind.assign(all.begin() + (known <= all.size() ? known : 0), all.end());
  }
  if (const auto command = by_key_.find(keys.command); command != by_key_.end())
    std::ranges::copy(command->second->stored.uses(), std::back_inserter(uses.of_command));
  return uses;
}

void UseHistory::note(const Keys& keys, const wire::Log& log) {
  const std::lock_guard lock(mutex_);
  if (used_once_.size() > kMostUsedOnce) used_once_.clear();
  Record &command = record(keys.command), &kind = record(keys.kind);
  // One command that runs again does not make its files common.
  for (const auto& [key, place] : command.places) used_once_.erase(keys.kind + key);
  bytes_ -= std::exchange(command.bytes, kBytesOfRecord) - kBytesOfRecord;
  command.stored.clear_uses();
  command.places.clear();
  kind.stored.set_tasks(kind.stored.tasks() + 1);
  for (const wire::Fact& fact : log.facts()) {
    if (!is_about_name(fact)) continue;
    if (may_be_missing(fact)) note_use(kind, command, directory_of(fact.path()), nullptr);
    if (fact.kind() == wire::Fact::REPLACEABLE || fact.value() != 0)
      note_use(kind, command, fact.path(), &fact);
  }
  has_news_ = true;
  trim();
}

void UseHistory::save() {
  const std::lock_guard lock(mutex_);
  if (!file_ || !std::exchange(has_news_, false)) return;
  {
    // Concatenated messages parse as one (protobuf's guide "Encoding"), so only one record at a
    // time has to be copied.
    constexpr std::size_t kChecksumBytes = sizeof(std::uint64_t);
    std::string bytes(kChecksumBytes, '\0');
    bytes.reserve(kChecksumBytes + bytes_);
    for (const Record& one : records_) {
      wire::StoredUses part;
      *part.add_records() = one.stored;
      part.AppendToString(&bytes);
    }
    bytes.replace(0, kChecksumBytes,
                  packed(checksum(std::string_view(bytes).substr(kChecksumBytes))));
    has_news_ = ::pwrite(file_.get(), bytes.data(), bytes.size(), 0) != std::ssize(bytes) ||
                ::ftruncate(file_.get(), std::ssize(bytes)) < 0;
  }
  ::malloc_trim(0);  // The copy was as large as the history, and an agent may live for weeks.
}

/// Without a fact, a name in that directory was missing.
void UseHistory::note_use(Record& kind, Record& command, std::string_view path,
                          const wire::Fact* fact) {
  const std::uint64_t key = key_of_use(path, fact == nullptr);
  if (const auto place = kind.places.find(key); place != kind.places.end()) {
    wire::Use& use = *kind.stored.mutable_uses(place->second);
    use.set_task(kind.stored.tasks());
    const std::size_t more = fact != nullptr ? update(use, *fact) * sizeof(std::uint32_t) : 0;
    kind.bytes += more;
    bytes_ += more;
    return;
  }
  if (command.places.contains(key) || path.size() >= PATH_MAX) return;
  wire::Use use;
  use.set_path(std::string(path));
  use.set_has_missed(fact == nullptr);
  if (fact != nullptr) update(use, *fact);
  const bool is_common = is_system_path(path) || !used_once_.insert(kind.stored.key() + key).second;
  Record& record = is_common && kind.stored.uses_size() < kMostUses ? kind : command;
  use.set_task(record.stored.tasks());
  add(record, std::move(use));
}

/// Makes it if need be. It counts as used.
UseHistory::Record& UseHistory::record(std::uint64_t key) {
  const auto [entry, is_new] = by_key_.try_emplace(key);
  if (is_new) {
    entry->second = records_.emplace(records_.end());
    entry->second->stored.set_key(key);
    bytes_ += entry->second->bytes = kBytesOfRecord;
  }
  records_.splice(records_.end(), records_, entry->second);
  return *entry->second;
}

void UseHistory::add(Record& record, wire::Use use) {
  const int place = record.stored.uses_size();
  if (place >= kMostUses ||
      !record.places.emplace(key_of_use(use.path(), use.has_missed()), place).second)
    return;
  const std::size_t bytes =
      kBytesOfUse + use.path().size() + use.parts().size() * sizeof(std::uint32_t);
  record.bytes += bytes;
  bytes_ += bytes;
  *record.stored.add_uses() = std::move(use);
}

void UseHistory::trim() {
  for (; bytes_ > kMostBytes; records_.pop_front()) {
    bytes_ -= records_.front().bytes;
    by_key_.erase(records_.front().stored.key());
  }
}

}  // namespace drover::tasks

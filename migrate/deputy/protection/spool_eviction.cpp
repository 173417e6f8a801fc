#include "migrate/deputy/protection/spool_eviction.h"

#include <unistd.h>

#include <algorithm>
#include <optional>

#include "common/keepalive.h"

namespace drover {
namespace {

std::optional<SpoolShortage> shortage_in(mode_t mode) {
  for (const SpoolShortage shortage : {SpoolShortage::kLimit, SpoolShortage::kDisk})
    if ((mode & static_cast<mode_t>(shortage)) != 0) return shortage;
  return std::nullopt;
}

}  // namespace

Error refusal_for(SpoolShortage shortage) {
  return refusal(shortage == SpoolShortage::kDisk ? "the disk of the spool is nearly full"
                                                  : "the spool is full (spool-size-mb)");
}

Status check_not_evicted(const OwnedFd& file) {
  struct stat status {};
  if (fstat(file.get(), &status) != 0) return errno_error("read the spool");
  const auto shortage = shortage_in(status.st_mode);
  return shortage ? refusal_for(*shortage) : Status{};
}

SpoolEviction::SpoolEviction(const std::string& folder, std::function<bool(pid_t)> is_spared)
    : folder_(folder), is_spared_(std::move(is_spared)) {
  for (SpoolFolder::Entry& entry : folder_.list())
    (shortage_in(entry.status.st_mode) ? evicted_ : in_use_).push_back(std::move(entry));
  for (const SpoolFolder::Entry& entry : in_use_) reserved_[entry.user] += entry.size();
}

std::uint64_t SpoolEviction::reserved_bytes() const { return reserved_above(0); }

std::uint64_t SpoolEviction::reserved_by(uid_t user) const {
  return reserved_.contains(user) ? reserved_.at(user) : 0;
}

std::uint64_t SpoolEviction::reserved_above(std::uint64_t level) const {
  std::uint64_t sum = 0;
  for (const auto& [user, bytes] : reserved_) sum += bytes - std::min(bytes, level);
  return sum;
}

std::uint64_t SpoolEviction::bytes_on_disk() const {
  std::uint64_t sum = 0;
  for (const auto* const entries : {&in_use_, &evicted_})
    for (const SpoolFolder::Entry& entry : *entries) sum += entry.bytes_on_disk();
  return sum;
}

bool SpoolEviction::evict_above(std::uint64_t level, SpoolShortage why) {
  const auto rank = [this](const SpoolFolder::Entry& entry) {
    return std::pair(reserved_by(entry.user), entry.size());
  };
  while (!in_use_.empty()) {
    const auto largest = std::ranges::max_element(in_use_, {}, rank);
    if (reserved_by(largest->user) <= level) break;
    const SpoolFolder::Entry entry = *largest;
    in_use_.erase(largest);
    if (evict(entry, why)) return true;
  }
  return false;
}

void SpoolEviction::evict_process(pid_t pid, SpoolShortage why) {
  std::erase_if(in_use_, [&](const auto& entry) { return entry.pid == pid && evict(entry, why); });
}

bool SpoolEviction::evict(const SpoolFolder::Entry& entry, SpoolShortage why) {
  if (is_spared_(entry.pid)) return false;
  const OwnedFd file = folder_.open(entry);
  if (file && fchmod(file.get(), S_IRUSR | S_IWUSR | static_cast<mode_t>(why)) != 0) return false;
  reserved_[entry.user] -= entry.size();
  evicted_.push_back(entry);
  return true;
}

// What another has freed since the look counts too, or more would be evicted for the same bytes.
std::uint64_t SpoolEviction::free_evicted(std::uint64_t bytes) {
  constexpr off_t kStepBytes = 64 << 20;
  std::uint64_t freed = 0;
  for (; !evicted_.empty() && freed < bytes; evicted_.pop_back()) {
    SpoolFolder::Entry& entry = evicted_.back();
    const OwnedFd file = folder_.open(entry);
    const std::uint64_t when_empty = freed + entry.bytes_on_disk();
    if (!file) freed = when_empty;
    for (off_t size = entry.status.st_size; freed < std::min(bytes, when_empty);) {
      size -= std::min(size, kStepBytes);
      if (ftruncate(file.get(), size) != 0 || fstat(file.get(), &entry.status) != 0) break;
      freed = when_empty - (size == 0 ? 0 : std::min(when_empty, entry.bytes_on_disk()));
      keep_alive();
    }
  }
  return freed;
}

}  // namespace drover

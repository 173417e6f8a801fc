#include "migrate/contentd/transient_contents.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

namespace drover {
namespace {

constexpr std::uint64_t kAvailablePerKept = 4;

}  // namespace

std::optional<OwnedFd> TransientContents::find(const std::string& name, Clock::time_point now) {
  const auto found = kept_.find(name);
  if (found == kept_.end()) return std::nullopt;
  found->second.used = now;
  OwnedFd file(fcntl(found->second.file.get(), F_DUPFD_CLOEXEC, 0));
  return file ? std::optional(std::move(file)) : std::nullopt;
}

bool TransientContents::has_room(std::uint64_t size, std::uint64_t available_bytes) const {
  const auto half_of_descriptors = static_cast<std::size_t>(sysconf(_SC_OPEN_MAX)) / 2;
  return kept_.size() < std::min(kMost, half_of_descriptors) &&
         bytes_ + size <= available_bytes / kAvailablePerKept;
}

void TransientContents::keep(const std::string& name, const OwnedFd& file, std::uint64_t size,
                             Clock::time_point now) {
  OwnedFd own(fcntl(file.get(), F_DUPFD_CLOEXEC, 0));
  if (own && kept_.try_emplace(name, Kept{std::move(own), size, now}).second) bytes_ += size;
}

void TransientContents::expire(Clock::time_point now, std::uint64_t available_bytes) {
  const bool are_too_many = bytes_ > 2 * available_bytes / kAvailablePerKept;
  std::erase_if(kept_, [&](const auto& entry) {
    const bool goes = are_too_many || entry.second.used + kLife <= now;
    if (goes) bytes_ -= entry.second.size;
    return goes;
  });
}

}  // namespace drover

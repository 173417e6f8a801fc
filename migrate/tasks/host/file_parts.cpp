#include "migrate/tasks/host/file_parts.h"

#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

constexpr std::uint64_t kMostPartsAhead = PartSupply::kMostBytesAhead / kPartBytes;

bool has_come(const std::future<PartSupply::Delivery>& delivery) {
  return delivery.valid() &&
         delivery.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
}

}  // namespace

Result<std::string> FileParts::read(std::uint64_t offset, std::uint64_t size, Use& use) {
  const auto end = static_cast<std::uint64_t>(status_.st_size);
  if (offset >= end || size == 0) return std::string();
  std::string bytes(std::min(size, end - offset), '\0');
  const std::lock_guard lock(mutex_);
  for (std::uint64_t part = offset / kPartBytes; part * kPartBytes < offset + bytes.size(); ++part)
    DROVER_CHECK(need(part, run_before(part), use));
  if (::pread(content_.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset)) !=
      std::ssize(bytes))
    return errno_error("read a cached file");
  return bytes;
}

// Of a large library, a program that merely loads it touches a few pages.
Result<const OwnedFd*> FileParts::whole(Use& use) {
  constexpr unsigned kUsersInDemand = 3, kShareInDemand = 4;
  const std::lock_guard lock(mutex_);
  const std::uint64_t parts = parts_in(status_);
  if (++users_ < kUsersInDemand || used_.size() * kShareInDemand < parts)
    return static_cast<const OwnedFd*>(nullptr);
  for (std::uint64_t part = 0; part < parts; ++part) DROVER_CHECK(need(part, kMostPartsAhead, use));
  if (!sealed_) {
    DROVER_TRY(sealed_, seal_memory_file(OwnedFd(::dup(content_.get()))));
  }
  return static_cast<const OwnedFd*>(&sealed_);
}

void FileParts::prefetch(std::uint64_t part) {
  const std::lock_guard lock(mutex_);
  if (part < parts_in(status_)) advance(part, /*is_needed=*/false);
}

Status FileParts::need(std::uint64_t number, std::uint64_t parts_ahead, Use& use) {
  Part& part = advance(number, /*is_needed=*/true);
  const std::uint64_t end =
      used_.insert(number).second ? std::min(number + 1 + parts_ahead, parts_in(status_)) : 0;
  for (std::uint64_t next = number + 1; next < end && supply_.has_room_ahead(); ++next)
    advance(next, /*is_needed=*/false);
  while (part.coming.valid()) take(number, part, /*is_needed=*/true);
  if (part.error) return *part.error;
  use.parts.insert(static_cast<std::uint32_t>(number));
  use.fetched_bytes += std::exchange(part.uncounted_bytes, 0);
  if (part.checksum) use.unsettled_parts[number] = *part.checksum;
  return {};
}

/// No more is fetched ahead than has just been read in a row, so at most half is fetched in vain.
std::uint64_t FileParts::run_before(std::uint64_t part) const {
  if (used_.contains(part)) return 0;
  std::uint64_t run = 0;
  while (run < std::min(part, kMostPartsAhead) && used_.contains(part - 1 - run)) ++run;
  return run;
}

/// As far as that takes no wait for the network.
FileParts::Part& FileParts::advance(std::uint64_t number, bool is_needed) {
  const auto [entry, is_new] = parts_.try_emplace(number);
  Part& part = entry->second;
  if (is_new) {
    count_(size_of_part(status_, number));
    part.coming = supply_.order({path_, status_, number, is_needed});
  }
  while (has_come(part.coming)) take(number, part, is_needed);
  return part;
}

void FileParts::take(std::uint64_t number, Part& part, bool is_needed) {
  PartSupply::Delivery delivery = part.coming.get();
  if (delivery.answer.error() == 0 && !delivery.answer.key().empty())
    part.coming =
        supply_.order_by_key({path_, status_, number, is_needed}, std::move(delivery.answer));
  else if (const Status stored = store(number, part, delivery); !stored)
    part.error = stored.error();
}

Status FileParts::store(std::uint64_t number, Part& part, const PartSupply::Delivery& delivery) {
  const std::string& data = delivery.answer.data();
  if (delivery.answer.error() != 0) return Error{delivery.answer.error(), path_};
  if (data.size() != size_of_part(status_, number)) return Error{ESTALE, path_};
  if (!content_) {
    DROVER_TRY(content_, make_memory_file(status_.st_size));
  }
  if (::pwrite(content_.get(), data.data(), data.size(), static_cast<off_t>(number * kPartBytes)) !=
      std::ssize(data))
    return errno_error("cache " + path_);
  if (!delivery.answer.is_settled()) part.checksum = checksum(data);
  if (delivery.has_crossed_link) part.uncounted_bytes = data.size();
  return {};
}

}  // namespace drover::tasks

#include "migrate/deputy/protection/pinned_contents.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "common/foreign_address.h"
#include "common/records.h"
#include "migrate/deputy/protection/spool.h"
#include "migrate/deputy/protection/spool_eviction.h"

namespace drover {
namespace {

/// A sweep leaves this part of their room free, and comes twice while as much is written.
constexpr std::uint64_t kSweptOneIn = 4;

std::uint64_t room_of_copy(std::uint64_t size) { return size + kPageSize; }

std::uint64_t between_sweeps(const SpoolDirectory& directory) {
  return directory.bytes_for_contents() / kSweptOneIn / 2;
}

}  // namespace

Status PinnedContents::pin(const Sha256Digest& digest, std::uint64_t size, const Read& read) {
  if (has(digest) && pins_.at(digest).is_recent) return {};
  const std::string path = path_of(digest);
  struct stat status {};
  if (stat(path.c_str(), &status) != 0 || static_cast<std::uint64_t>(status.st_size) != size)
    DROVER_CHECK(copy(digest, size, read));
  else if (std::time(nullptr) - status.st_mtime > kRenewalPeriod.count())
    utimensat(AT_FDCWD, path.c_str(), nullptr, 0);
  pins_[digest] = {size, true};
  return {};
}

// Copies are not synced, so one may have been damaged by a crash.
Result<ByteView> PinnedContents::read(const Sha256Digest& digest) {
  const auto pin = pins_.find(digest);
  if (pin == pins_.end()) return refusal("no such content");
  if (last_read_.first == digest) return ByteView(last_read_.second);
  const std::string path = path_of(digest);
  const OwnedFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  Bytes content(pin->second.size);
  if (!file || ::read(file.get(), content.data(), content.size()) < 0) return errno_error(path);
  DROVER_CHECK(apply_key(digest, 0, content));
  if (sha256(content) != digest) {
    unlink(path.c_str());
    return malformed(path + " is damaged");
  }
  last_read_ = {digest, std::move(content)};
  return ByteView(last_read_.second);
}

void PinnedContents::forget_older() {
  std::erase_if(pins_, [](const auto& entry) { return !entry.second.is_recent; });
  for (auto& [digest, pin] : pins_) pin.is_recent = false;
  last_read_ = {};
}

Status PinnedContents::renew() {
  const auto is_gone = [this](const auto& pin) {
    return utimensat(AT_FDCWD, path_of(pin.first).c_str(), nullptr, 0) != 0;
  };
  if (std::erase_if(pins_, is_gone) == 0) return {};
  DROVER_CHECK(directory_.check_free(0));
  return refusal_for(SpoolShortage::kLimit);
}

// By lot, so that the deputies need no common count.
void PinnedContents::make_room(const SpoolDirectory& directory, const Sha256Digest& digest,
                               std::uint64_t size) {
  if (*record_at<std::uint64_t>(digest) % between_sweeps(directory) < room_of_copy(size))
    directory.sweep_contents(directory.bytes_for_contents() / kSweptOneIn * (kSweptOneIn - 1));
}

Status PinnedContents::copy(const Sha256Digest& digest, std::uint64_t size, const Read& read) {
  if (size > kMostBytes || copied_bytes_ > kMostCopiedBytes || size >= between_sweeps(directory_))
    return refusal("the files that it has used are too large for the spool");
  DROVER_CHECK(directory_.check_free(size));
  Bytes content(size);
  if (!read(content) || sha256(content) != digest)
    return refusal("a file that it has used has changed");
  DROVER_CHECK(apply_key(digest, 0, content));
  make_room(directory_, digest, size);

  mkdir(folder().c_str(), 0700);
  std::string name = folder() + "/new.XXXXXX";
  const OwnedFd file(mkostemp(name.data(), O_CLOEXEC));
  if (!file) return errno_error(folder());
  errno = ENOSPC;  // of a short write
  if (write(file.get(), content.data(), size) != std::ssize(content) ||
      rename(name.c_str(), path_of(digest).c_str()) != 0) {
    Error why = errno_error("write to the spool");
    unlink(name.c_str());
    return why;
  }
  copied_bytes_ += room_of_copy(size);
  return {};
}

}  // namespace drover

#include "migrate/deputy/protection/pinned_contents.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "common/foreign_address.h"
#include "common/keepalive.h"
#include "common/records.h"
#include "migrate/deputy/protection/spool.h"

namespace drover {
namespace {

/// A sweep leaves this part of their room free, and comes twice while as much is written.
constexpr std::uint64_t kSweptOneIn = 4;

std::uint64_t room_of_copy(std::uint64_t size) { return size + kPageSize; }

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
  return std::erase_if(pins_, is_gone) == 0 ? Status{}
                                            : refusal("the spool is full (spool-size-mb)");
}

Status PinnedContents::copy(const Sha256Digest& digest, std::uint64_t size, const Read& read) {
  const std::uint64_t between_sweeps = directory_.bytes_for_contents() / kSweptOneIn / 2;
  if (size > kMostBytes || copied_bytes_ > kMostCopiedBytes || size >= between_sweeps)
    return refusal("the files that it has used are too large for the spool");
  DROVER_CHECK(directory_.check_free(size));
  Bytes content(size);
  if (!read(content) || sha256(content) != digest)
    return refusal("a file that it has used has changed");
  DROVER_CHECK(apply_key(digest, 0, content));
  // By lot, so that the deputies need no common count.
  if (*record_at<std::uint64_t>(digest) % between_sweeps < room_of_copy(size)) sweep();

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

void PinnedContents::sweep() const {
  struct Copy {
    std::time_t pinned_at;
    std::uint64_t room;
    std::string path;
  };
  std::vector<Copy> copies;
  std::error_code failed;
  for (std::filesystem::directory_iterator entry(folder(), failed), end; entry != end;
       entry.increment(failed)) {
    struct stat status {};
    if (stat(entry->path().c_str(), &status) == 0)
      copies.push_back({status.st_mtime, room_of_copy(static_cast<std::uint64_t>(status.st_size)),
                        entry->path()});
    keep_alive();
  }
  std::ranges::sort(copies, std::greater{}, &Copy::pinned_at);
  const std::uint64_t most = directory_.bytes_for_contents() / kSweptOneIn * (kSweptOneIn - 1);
  std::uint64_t used = 0;
  for (const Copy& copy : copies) {
    used += copy.room;
    if (used > most) unlink(copy.path.c_str());
    keep_alive();
  }
}

}  // namespace drover

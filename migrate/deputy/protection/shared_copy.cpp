#include "migrate/deputy/protection/shared_copy.h"

#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/kernel_file.h"
#include "migrate/deputy/protection/pinned_contents.h"
#include "migrate/deputy/protection/spool.h"
#include "migrate/deputy/protection/spool_eviction.h"

namespace drover {

// Copies are not synced, so those of an earlier boot have other names.
SharedCopy::SharedCopy(const SpoolDirectory& directory, const Sha256Digest& digest,
                       std::uint64_t size)
    : directory_(directory), digest_(digest), size_(size) {
  static const std::string kBoot = read_kernel_text("/proc/sys/kernel/random/boot_id");
  Sha256 name;
  name.update(digest);
  name.update(as_bytes(kBoot));
  path_ = directory.contents_folder() + "/" + std::to_string(directory.user()) + "." +
          hexadecimal(name.finish());
}

SharedCopy::~SharedCopy() {
  if (is_draft(draft_)) unlink(draft_path().c_str());
}

bool SharedCopy::renew() const {
  struct stat status {};
  if (stat(path_.c_str(), &status) != 0 || static_cast<std::uint64_t>(status.st_size) != size_)
    return false;
  if (std::time(nullptr) - status.st_mtime > PinnedContents::kRenewalPeriod.count())
    utimensat(AT_FDCWD, path_.c_str(), nullptr, 0);
  return true;
}

Result<Bytes> SharedCopy::read(std::uint64_t offset, std::size_t size) const {
  const OwnedFd file(open(path_.c_str(), O_RDONLY | O_CLOEXEC));
  Bytes bytes(size);
  if (!file ||
      pread(file.get(), bytes.data(), size, static_cast<off_t>(offset)) != std::ssize(bytes))
    return errno_error("read the spool");
  DROVER_CHECK(apply_key(digest_, offset, bytes));
  return bytes;
}

Result<bool> SharedCopy::begin() {
  DROVER_CHECK(directory_.check_free(size_));
  mkdir(directory_.contents_folder().c_str(), 0700);
  OwnedFd file(open(draft_path().c_str(), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  if (!file) return errno_error("write to the spool");
  if (flock(file.get(), LOCK_EX | LOCK_NB) != 0 || !is_draft(file)) return false;
  draft_ = std::move(file);
  if (ftruncate(draft_.get(), static_cast<off_t>(size_)) != 0)
    return errno_error("write to the spool");
  PinnedContents::make_room(directory_, digest_, size_);
  return true;
}

Status SharedCopy::write(std::uint64_t offset, Bytes piece) {
  DROVER_CHECK(directory_.check_free(piece.size()));
  DROVER_CHECK(apply_key(digest_, offset, piece));
  const ssize_t wrote =
      pwrite(draft_.get(), piece.data(), piece.size(), static_cast<off_t>(offset));
  if (wrote != std::ssize(piece)) return Error{wrote < 0 ? errno : ENOSPC, "write to the spool"};
  return {};
}

Status SharedCopy::finish() {
  if (!is_draft(draft_)) return refusal_for(SpoolShortage::kLimit);
  if (rename(draft_path().c_str(), path_.c_str()) != 0) return errno_error("write to the spool");
  draft_.reset();
  return {};
}

/// It may have been renamed or swept away since it was opened.
bool SharedCopy::is_draft(const OwnedFd& file) const {
  struct stat opened {};
  struct stat named {};
  return file && fstat(file.get(), &opened) == 0 && stat(draft_path().c_str(), &named) == 0 &&
         opened.st_ino == named.st_ino;
}

}  // namespace drover

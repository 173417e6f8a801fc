#include "migrate/checkpoint/files/file_contents.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "common/local/messages.h"

namespace drover::checkpoint {
namespace {

using FileBuffer = std::array<std::byte, std::size_t{128} << 10>;

}  // namespace

Result<NamedFile> NamedFile::open(std::string path, int flags, mode_t mode) {
  OwnedFd fd(::open(path.c_str(), flags | O_CLOEXEC | O_NONBLOCK | O_NOCTTY, mode));
  if (!fd) return errno_error(path);
  return NamedFile{std::move(path), std::move(fd)};
}

Result<struct stat> NamedFile::status() const {
  struct stat status {};
  if (::fstat(fd.get(), &status) < 0) return errno_error(path);
  return status;
}

Status NamedFile::sync() const { return ::fsync(fd.get()) == 0 ? Status{} : errno_error(path); }

Status PrefixDigest::extend(const NamedFile& file, std::uint64_t size) {
  FileBuffer buffer;
  while (size_ < size) {
    const ssize_t got = ::pread(file.fd.get(), buffer.data(), std::min(buffer.size(), size - size_),
                                static_cast<off_t>(size_));
    if (got <= 0) return Error{got < 0 ? errno : ENODATA, file.path};
    hash_.update(std::span(buffer).first(static_cast<std::size_t>(got)));
    size_ += static_cast<std::uint64_t>(got);
  }
  return {};
}

std::string PrefixDigest::finish() { return to_field(hash_.finish()); }

Result<std::string> digest_of_prefix(const NamedFile& file, std::uint64_t size) {
  PrefixDigest digest;
  DROVER_CHECK(digest.extend(file, size));
  return digest.finish();
}

// Some file systems share the blocks. Between two of them the kernel copies nothing.
Status copy_rest(const NamedFile& from, std::uint64_t offset, const NamedFile& to) {
  auto copied = static_cast<off64_t>(offset);
  while (::copy_file_range(from.fd.get(), &copied, to.fd.get(), nullptr, INT32_MAX, 0) > 0)
    offset = static_cast<std::uint64_t>(copied);
  FileBuffer buffer;
  for (;;) {
    const ssize_t got =
        ::pread(from.fd.get(), buffer.data(), buffer.size(), static_cast<off_t>(offset));
    if (got < 0) return errno_error(from.path);
    if (got == 0) return {};
    DROVER_CHECK(write_all(to, std::span(buffer).first(static_cast<std::size_t>(got))));
    offset += static_cast<std::uint64_t>(got);
  }
}

Status write_all(const NamedFile& to, ByteView data) {
  while (!data.empty()) {
    const ssize_t written = ::write(to.fd.get(), data.data(), data.size());
    if (written < 0) return errno_error(to.path);
    data = data.subspan(static_cast<std::size_t>(written));
  }
  return {};
}

std::int64_t birth_ns(const std::string& path) {
  struct statx status {};
  if (::statx(AT_FDCWD, path.c_str(), 0, STATX_BTIME, &status) < 0 ||
      (status.stx_mask & STATX_BTIME) == 0)
    return 0;
  return in_ns({status.stx_btime.tv_sec, status.stx_btime.tv_nsec});
}

}  // namespace drover::checkpoint

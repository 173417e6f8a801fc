#include "migrate/contentd/system_files.h"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>

#include "common/foreign_address.h"
#include "common/keepalive.h"

namespace drover {

OwnedFd open_system_file(const std::string& path) {
  if (!is_system_path(path) || path.find('\0') != std::string::npos) return {};
  const OwnedFd top(open(std::string(kSystemDirectory).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  const open_how how{.flags = O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC,
                     .mode = 0,
                     .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
  OwnedFd file(static_cast<int>(
      syscall(SYS_openat2, top.get(), path.c_str() + kSystemDirectory.size(), &how, sizeof how)));
  struct stat status {};
  const bool is_public = fstat(file.get(), &status) == 0 && S_ISREG(status.st_mode) &&
                         status.st_uid == 0 && (status.st_mode & S_IROTH) != 0;
  return is_public ? std::move(file) : OwnedFd();
}

std::optional<std::uint64_t> bytes_in_file(const OwnedFd& file, const SystemPart& part) {
  struct stat status {};
  if (!file || fstat(file.get(), &status) != 0) return std::nullopt;
  const auto file_size = static_cast<std::uint64_t>(status.st_size);
  if (part.offset >= file_size || part.size >= file_size - part.offset + kPageSize)
    return std::nullopt;
  return std::min(part.size, file_size - part.offset);
}

OwnedFd take_own_copy(ContentStore& store, Sharing sharing, const ContentKey& key,
                      const SystemPart& part) {
  constexpr std::uint64_t kCopiedAtOnce = 1 << 20;
  if (!is_system_path(part.path)) return {};
  if (auto cached = store.copy_own(sharing, key, part)) return *std::move(cached);
  const OwnedFd file = store.open_own(part.path);
  const auto in_file = bytes_in_file(file, part);
  if (!in_file) return {};
  auto filling = store.fill(sharing, key, part.size);
  if (!filling) return {};
  const std::uint64_t size = *in_file;
  Bytes piece;
  Sha256 hash;
  for (std::uint64_t done = 0; done < size; done += piece.size(), keep_alive()) {
    piece.resize(std::min(kCopiedAtOnce, size - done));
    if (pread(file.get(), piece.data(), piece.size(), static_cast<off_t>(part.offset + done)) !=
            std::ssize(piece) ||
        !(*filling)->write(done, piece))
      return {};
    hash.update(piece);
  }
  // The store would notice that, too, but it would end our claim and charge us.
  hash.update(Bytes(part.size - size));
  if (hash.finish() != key) return {};
  auto copy = (*filling)->finish();
  return copy ? *std::move(copy) : OwnedFd();
}

}  // namespace drover

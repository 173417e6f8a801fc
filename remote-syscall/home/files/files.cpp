#include "remote-syscall/home/files/files.h"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <string>

#include "common/file_systems.h"
#include "remote-syscall/home/files/cached_status.h"

namespace drover {
namespace {

constexpr std::size_t kMostFiles = 64;
constexpr std::uint64_t kStatSize = 144;  // of the kernel's struct stat

/// Whether nothing is behind a position: a read was not cut short by what was not in memory.
bool ends_at(int fd, off_t position) {
  struct stat st {};
  return fstat(fd, &st) == 0 && position >= st.st_size;
}

/// By the mode of its link (proc_pid_fd(5)): on NFS, to close a duplicate would write the file
/// back.
bool is_open_for_writing(const std::string& link) {
  struct stat shown {};
  return lstat(link.c_str(), &shown) != 0 || (shown.st_mode & S_IWUSR) != 0;
}

}  // namespace

HomeFiles::HomeFiles(pid_t pid) : pid_(pid), mounts_(pid) {
  auto owners = InnerOwners::of(pid);
  if (!owners) return;  // P executes all
  owners_ = *std::move(owners);
  if (auto opened = Pidfd::open(pid)) pidfd_ = *std::move(opened);
}

bool HomeFiles::executes(HomeHandler handler) {
  return handler == HomeHandler::kReadFile || handler == HomeHandler::kReadFileAt ||
         handler == HomeHandler::kSeekFile || handler == HomeHandler::kStatFile;
}

std::optional<std::int64_t> HomeFiles::execute(const CallRequest& request, Bytes& out) {
  const HomeHandler handler = syscall_row(request.number).handler;
  if (!executes(handler)) return std::nullopt;
  File* file = local_file(static_cast<int>(request.arguments[0]));
  if (!file) return std::nullopt;
  switch (handler) {
    case HomeHandler::kReadFile:
      return read(*file, request, /*positioned=*/false, out);
    case HomeHandler::kReadFileAt:
      return read(*file, request, /*positioned=*/true, out);
    case HomeHandler::kStatFile:
      return stat(*file, request, out);
    case HomeHandler::kSeekFile:
      out.clear();
      return seek(*file, request);
    default:
      return std::nullopt;
  }
}

std::optional<std::int64_t> HomeFiles::seek(const File& file, const CallRequest& request) {
  if (request.arguments[2] > SEEK_END) return std::nullopt;  // for data or holes: on the disk
  const std::int64_t at =
      syscall(SYS_lseek, file.fd.get(), request.arguments[1], request.arguments[2]);
  return at < 0 ? -errno : at;
}

std::optional<std::int64_t> HomeFiles::stat(const File& file, const CallRequest& request,
                                            Bytes& out) const {
  if (request.outs.size() != 1 || request.outs[0].capacity != kStatSize) return std::nullopt;
  struct stat status {};
  static_assert(sizeof status == kStatSize);
  if (!file.fd.read_status(status)) return std::nullopt;
  show_as_to_process(status);
  const ByteView shown = std::as_bytes(std::span(&status, 1));
  out.assign(shown.begin(), shown.end());
  return 0;
}

std::optional<std::int64_t> HomeFiles::read(const File& file, const CallRequest& request,
                                            bool positioned, Bytes& out) {
  if (request.outs.size() != 1) return std::nullopt;
  const std::uint64_t length = request.arguments[2];
  if (length == 0 || request.outs[0].capacity != length) return std::nullopt;
  const int fd = file.fd.get();
  const auto position =
      positioned ? static_cast<off_t>(request.arguments[3]) : lseek(fd, 0, SEEK_CUR);
  if (position < 0) return std::nullopt;
  out.resize(length);
  // Looked at first, which moves nothing: all of it or nothing, and never a wait for the disk.
  const iovec all{out.data(), out.size()};
  ssize_t got = preadv2(fd, &all, 1, position, file.in_memory ? 0 : RWF_NOWAIT);
  if (got < 0) return std::nullopt;
  if (static_cast<std::uint64_t>(got) < length && !ends_at(fd, position + got)) return std::nullopt;
  // By one call that moves the offset, as the kernel keeps others from it meanwhile.
  if (!positioned) got = ::read(fd, out.data(), length);
  if (got < 0) return std::nullopt;
  out.resize(static_cast<std::size_t>(got));
  return got;
}

const HomeFile* HomeFiles::readable(int fd) {
  const File* const found = file(fd);
  return found != nullptr ? &found->fd : nullptr;
}

HomeFile HomeFiles::duplicate_of_readable(int fd) {
  auto inspected = inspect(fd);
  return inspected ? std::move(inspected->fd) : HomeFile();
}

OwnedFd HomeFiles::duplicate(int fd) const { return pidfd_.duplicate(fd); }

OwnedFd HomeFiles::duplicate_of_regular(int fd) {
  const HomeFile found = duplicate_of_readable(fd);
  return found && !found.is_remote() ? OwnedFd(fcntl(found.get(), F_DUPFD_CLOEXEC, 0)) : OwnedFd();
}

HomeFiles::File* HomeFiles::local_file(int fd) {
  File* const found = file(fd);
  return found != nullptr && !found->fd.is_remote() ? found : nullptr;
}

HomeFiles::File* HomeFiles::file(int fd) {
  auto known = files_.find(fd);
  if (known != files_.end() && known->second.fd && !is_still(fd, known->second.fd.fd())) {
    files_.erase(known);
    known = files_.end();
  }
  if (known == files_.end()) {
    if (files_.size() >= kMostFiles) files_.clear();
    auto inspected = inspect(fd);
    if (!inspected) return nullptr;
    known = files_.emplace(fd, *std::move(inspected)).first;
  }
  return known->second.fd ? &known->second : nullptr;
}

// Nothing: there is no such descriptor, or not for us. fstat, fstatfs and even close may wait for a
// file server, which may be down, or be the program, which waits for us.
std::optional<HomeFiles::File> HomeFiles::inspect(int fd) {
  const std::string link = "/proc/" + std::to_string(pid_) + "/fd/" + std::to_string(fd);
  struct statx seen {};
  if (!read_cached_status(AT_FDCWD, link, STATX_TYPE | STATX_INO | STATX_MNT_ID, seen))
    return std::nullopt;
  if (!S_ISREG(seen.stx_mode)) return File{};
  mounts_.refresh();
  const MountTable::Kind kind = mounts_.kind_of(seen.stx_mnt_id);
  const bool is_remote = MountTable::is_remote(kind);
  if (kind == MountTable::Kind::kOther || (is_remote && is_open_for_writing(link))) return File{};
  HomeFile duplicate(this->duplicate(fd), is_remote);
  if (!duplicate) return std::nullopt;
  struct stat st {};
  struct statfs fs {};
  const int flags = fcntl(duplicate.get(), F_GETFL);
  const bool fits = flags >= 0 && (flags & (O_DIRECT | O_PATH)) == 0 && duplicate.read_status(st) &&
                    S_ISREG(st.st_mode) && st.st_ino == seen.stx_ino &&
                    (is_remote || fstatfs(duplicate.get(), &fs) == 0) &&
                    (kind != MountTable::Kind::kUnknown ||
                     file_systems::has(fs.f_type, file_systems::kLocalUnmounted));
  if (!fits || !is_still(fd, duplicate.fd())) return File{};
  return File{std::move(duplicate), file_systems::has(fs.f_type, file_systems::kInMemory)};
}

// Another process may share P's table of descriptors, and change it.
bool HomeFiles::is_still(int fd, const OwnedFd& duplicate) const {
  return syscall(SYS_kcmp, pid_, getpid(), KCMP_FILE, fd, duplicate.get()) == 0;
}

void HomeFiles::before_in_p(const CallRequest& request) {
  const CallArguments& a = request.arguments;
  const CallFlag flags = flags_of_call(request.number, a);
  if (has_any(flags, CallFlag::kChangesFirstFd)) forget(static_cast<int>(a[0]));
  if (has_any(flags, CallFlag::kChangesSecondFd)) forget(static_cast<int>(a[1]));
  if (has_any(flags, CallFlag::kChangesAnyFd)) forget_all();
  if (!has_any(flags, CallFlag::kSendsFds)) return;
  // A descriptor that is on its way through a socket is seen in no process.
  for (auto& [fd, holders] : holders_) holders = Holders{.others = {}, .may_read = true};
}

void HomeFiles::forget(int fd) {
  files_.erase(fd);
  holders_.erase(fd);
}

void HomeFiles::forget_all() {
  files_.clear();
  holders_.clear();
}

}  // namespace drover

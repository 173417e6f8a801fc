#include "migrate/image/mapped_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "common/keepalive.h"
#include "common/privileges.h"
#include "common/reason.h"
#include "common/text.h"

namespace drover {
namespace {

std::string mapped_file_link(pid_t pid, ForeignRange mapping) {
  return fmt::format("/proc/{}/map_files/{:x}-{:x}", pid, mapping.start.value(),
                     mapping.end.value());
}

OwnedFd open_if_inode_is(const std::string& path, std::uint64_t inode) {
  OwnedFd file(::open(path.c_str(), O_PATH | O_CLOEXEC));
  struct statx seen {};
  statx(file.get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_INO, &seen);
  return seen.stx_ino == inode ? std::move(file) : OwnedFd();
}

// The program of a long job is often rebuilt meanwhile, and has a link that anybody may follow.
Result<OwnedFd> find_by_name(pid_t pid, const std::string& link, std::uint64_t inode) {
  std::error_code error;
  const std::string name = std::filesystem::read_symlink(link, error);
  if (error) return Error{error.value(), link};
  const std::string program = fmt::format("/proc/{}/exe", pid);
  OwnedFd file = open_if_inode_is(fmt::format("/proc/{}/root{}", pid, name), inode);
  if (!file && std::filesystem::read_symlink(program, error) == name)
    file = open_if_inode_is(program, inode);
  if (file) return file;
  return unmovable("it has mapped " + name + ", which only an installed Drover can open",
                   Reason::kUnmovable);
}

}  // namespace

Result<OwnedFd> find_mapped_file(pid_t pid, ForeignRange mapping, std::uint64_t inode) {
  const std::string link = mapped_file_link(pid, mapping);
  if (MappedFile::is_opened_by_name()) return find_by_name(pid, link, inode);
  OwnedFd file(::open(link.c_str(), O_PATH | O_CLOEXEC));
  if (!file) return errno_error("open " + link);
  return file;
}

bool MappedFile::is_opened_by_name() { return !may_trace_all(); }

Result<struct stat> MappedFile::status_of(pid_t pid, ForeignRange mapping, std::uint64_t inode) {
  DROVER_TRY(const OwnedFd found, find_mapped_file(pid, mapping, inode));
  struct statx known {};
  if (statx(found.get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_BASIC_STATS, &known) != 0)
    return errno_error("stat a mapped file");
  struct stat status {};
  status.st_mode = known.stx_mode;
  status.st_uid = known.stx_uid;
  status.st_dev = makedev(known.stx_dev_major, known.stx_dev_minor);
  status.st_ino = known.stx_ino;
  status.st_size = static_cast<off_t>(known.stx_size);
  status.st_ctim = {known.stx_ctime.tv_sec, known.stx_ctime.tv_nsec};
  return status;
}

Result<MappedFile> MappedFile::open(pid_t pid, ForeignRange mapping, std::uint64_t inode) {
  const std::string link = mapped_file_link(pid, mapping);
  // Looked at first: to open a device may do anything.
  DROVER_TRY(const OwnedFd found, find_mapped_file(pid, mapping, inode));
  struct stat st {};
  if (fstat(found.get(), &st) != 0) return errno_error("open " + link);
  if (!S_ISREG(st.st_mode)) return unmovable(link + " is not a regular file");
  const std::string own_link = fmt::format("/proc/self/fd/{}", found.get());
  OwnedFd file(::open(own_link.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file) return errno_error("open " + link);
  return MappedFile(std::move(file));
}

Status MappedFile::read(std::uint64_t offset, std::span<std::byte> into) const {
  while (!into.empty()) {
    const ssize_t n = pread(file_.get(), into.data(), into.size(), static_cast<off_t>(offset));
    if (n < 0) return errno_error("read a mapped file");
    if (n == 0) break;
    offset += static_cast<std::uint64_t>(n);
    into = into.subspan(static_cast<std::size_t>(n));
  }
  if (into.size() >= kPageSize) return Error{EFAULT, "read past the end of a mapped file"};
  std::ranges::fill(into, std::byte{0});
  return {};
}

bool MappedFile::is_on_overlay() const {
  struct statfs system {};
  return fstatfs(file_.get(), &system) == 0 && system.f_type == OVERLAYFS_SUPER_MAGIC;
}

// "1: LEASE  ACTIVE    WRITE 23 00:19:4711 0 EOF" (proc(5)).
std::set<std::uint64_t> leased_inodes() {
  std::set<std::uint64_t> inodes;
  std::ifstream locks("/proc/locks");
  for (std::string line; std::getline(locks, line);) {
    constexpr std::size_t kKind = 1, kFile = 5;
    const std::vector<std::string> words = split_words(line);
    if (words.size() <= kFile || words[kKind] != "LEASE") continue;
    if (const auto inode = parse_number(split_fields(words[kFile], ":").back()))
      inodes.insert(*inode);
  }
  return inodes;
}

bool holds_file_lease(pid_t pid) {
  std::error_code error;
  for (std::filesystem::directory_iterator at(fmt::format("/proc/{}/fdinfo", pid), error), end;
       !error && at != end; at.increment(error)) {
    keep_alive();
    const auto info = read_proc_file(at->path().string());
    if (info && info->find(" LEASE ") != std::string::npos) return true;
  }
  return false;
}

LeasedFiles::LeasedFiles(pid_t pid, const std::vector<MemoryArea>& areas) : pid_(pid) {
  for (const MemoryArea& area : areas)
    if ((area.protection & PROT_EXEC) != 0) code_.insert(area.inode);
}

bool LeasedFiles::may_have(const MemoryArea& area) {
  if (!holds_one_) holds_one_ = holds_file_lease(pid_);
  // Most processes map only their program and libraries, and are spared the slow question.
  if (*holds_one_ || code_.contains(area.inode)) return *holds_one_;
  if (!leased_) leased_ = leased_inodes();
  return leased_->contains(area.inode);
}

}  // namespace drover

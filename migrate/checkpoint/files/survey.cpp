#include "migrate/checkpoint/files/survey.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <linux/major.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <optional>

#include "common/kernel_file.h"
#include "common/process/inner_ids.h"
#include "common/process/memory/memory_map.h"
#include "common/process/pidfd.h"
#include "common/process/proc_status.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/process_status.h"
#include "migrate/process_tree.h"
#include "remote-syscall/home/files/descriptors.h"
#include "remote-syscall/home/files/mount_table.h"

namespace drover::checkpoint {
namespace {

constexpr std::string_view kAnonymous = "anon_inode:";
/// Of the descriptors without a file, those that CRIU restores without privileges.
constexpr std::array<std::string_view, 5> kRestorable = {"[eventfd]", "[eventpoll]", "[signalfd]",
                                                         "[timerfd]", "[pidfd]"};

/// One descriptor of a process.
struct Opened {
  int fd = 0;
  std::string link;    // in /proc
  std::string target;  // what that reads
  struct stat status {};
  int flags = 0;
  std::uint64_t position = 0;
  std::uint64_t mount = 0;

  bool writes() const { return (flags & O_ACCMODE) != O_RDONLY; }
  bool is(const local::Inode& inode) const {
    return inode.device() == status.st_dev && inode.number() == status.st_ino;
  }
  bool is_deleted() const { return status.st_nlink == 0 && target.ends_with(" (deleted)"); }
  /// Of Linux's admin-guide/devices.txt: consoles, serial lines, /dev/tty, pseudo-terminals.
  bool is_terminal() const {
    const unsigned kind = major(status.st_rdev);
    return S_ISCHR(status.st_mode) && (kind == TTY_MAJOR || kind == TTYAUX_MAJOR ||
                                       (kind >= UNIX98_PTY_SLAVE_MAJOR &&
                                        kind < UNIX98_PTY_SLAVE_MAJOR + UNIX98_PTY_MAJOR_COUNT));
  }
};

Result<Opened> look_at_descriptor(pid_t pid, int fd) {
  Opened opened{fd, fmt::format("/proc/{}/fd/{}", pid, fd), {}};
  opened.target = link_target(opened.link);
  if (::stat(opened.link.c_str(), &opened.status) < 0) return errno_error(opened.target);
  DROVER_TRY(std::string text, read_proc_file(fmt::format("/proc/{}/fdinfo/{}", pid, fd)));
  const ProcStatus info(std::move(text));
  opened.position = info.decimal("pos").value_or(0);
  opened.mount = info.decimal("mnt_id").value_or(0);
  opened.flags = static_cast<int>(
      std::strtol(std::string(info.line("flags").value_or("0")).c_str(), nullptr, /*base=*/8));
  return opened;
}

/// What poll(2) says of it. Not to know is like data that waits.
int poll_descriptor(pid_t pid, int fd) {
  const OwnedFd same = duplicate_descriptor(pid, fd);
  pollfd state{same.get(), POLLIN, 0};
  return same && ::poll(&state, 1, 0) >= 0 ? state.revents : POLLIN;
}

/// As after a shell's process substitution: it is going to be used.
bool is_named_in_arguments(pid_t pid, int fd) {
  const auto arguments = read_proc_file(fmt::format("/proc/{}/cmdline", pid));
  return arguments && arguments->find(fmt::format("/fd/{}", fd) + '\0') != std::string::npos;
}

bool is_unix_socket(const std::string& link) {
  std::array<char, 32> name{};
  ::getxattr(link.c_str(), "system.sockprotoname", name.data(), name.size() - 1);
  return std::string_view(name.data()).starts_with("UNIX");
}

bool sees_mount(pid_t pid, std::uint64_t mount) {
  MountTable mounts(pid);
  mounts.refresh();
  return mounts.kind_of(mount) != MountTable::Kind::kUnknown;
}

/// https://criu.org/External_resources. A stream that is a file needs one after a restart, when it
/// is on a mount that the job's namespace does not have. It gets none before: on overlayfs the key
/// can also be that of a directory or a library.
std::string external_key(const Opened& opened) {
  const struct stat& status = opened.status;
  if (S_ISSOCK(status.st_mode)) return fmt::format("unix[{}]", status.st_ino);
  if (opened.is_terminal()) return fmt::format("tty[{:x}:{:x}]", status.st_rdev, status.st_dev);
  return fmt::format("file[{:x}:{:x}]", opened.mount, status.st_ino);
}

class Surveyor {
 public:
  Surveyor(const local::CheckpointPlan& plan, Survey& survey) : plan_(plan), survey_(survey) {}

  Status add_process(const ProcessStatus& process);

 private:
  Status add_descriptor(const Opened& opened);
  Status add_file(const Opened& opened, std::optional<StreamUse> stream);
  void add_outside_pipe(const Opened& opened, std::uint32_t stream);
  void add_if_silly_renamed(const std::string& path, const std::string& link);
  Status add_mapping(const MemoryArea& area);
  std::optional<StreamUse> as_stream(const Opened& opened) const;

  const local::CheckpointPlan& plan_;
  Survey& survey_;
  pid_t pid_ = 0;
  pid_t inner_pid_ = 0;
};

Status Surveyor::add_process(const ProcessStatus& process) {
  if (process.state == 'Z' && process.threads <= 1) return {};
  if (process.uids[0] != ::getuid()) return unmovable("runs as another user");
  const auto objections = objections_to_checkpoints(process);
  if (!objections.empty()) return objections.front().as_error(ErrorKind::kUnmovable);
  pid_ = process.pid;
  survey_.processes.push_back(pid_);
  inner_pid_ = InnerIds::of(pid_).pid;
  const auto fds = open_descriptors(pid_, SIZE_MAX);
  if (!fds) return denied("its descriptors cannot be read");
  for (const int fd : *fds) {
    DROVER_TRY(const Opened opened, look_at_descriptor(pid_, fd));
    DROVER_CHECK(add_descriptor(opened));
  }
  const std::string directory = link_target(fmt::format("/proc/{}/cwd", pid_));
  if (!directory.ends_with(" (deleted)") && !is_of_kernel(directory))
    survey_.files[directory].kind = JobFile::DIRECTORY;
  DROVER_TRY(const std::string maps, read_proc_file(fmt::format("/proc/{}/maps", pid_)));
  DROVER_TRY(const auto areas, parse_maps(maps));
  for (const MemoryArea& area : areas) DROVER_CHECK(add_mapping(area));
  return {};
}

Status Surveyor::add_descriptor(const Opened& opened) {
  const mode_t mode = opened.status.st_mode;
  if (opened.target.starts_with(kAnonymous)) {
    const std::string kind = opened.target.substr(kAnonymous.size());
    if (std::ranges::find(kRestorable, kind) != kRestorable.end()) return {};
    return unmovable("uses " + kind);
  }
  if (S_ISSOCK(mode) && !is_unix_socket(opened.link)) return unmovable("has a network socket");
  // As a here-document: CRIU saves its contents.
  if (S_ISREG(mode) && opened.is_deleted() && !opened.writes()) return {};
  const auto stream = as_stream(opened);
  const bool is_inherited =
      std::ranges::any_of(plan_.inherited(), [&](const auto& one) { return opened.is(one); });
  if ((S_ISFIFO(mode) || S_ISSOCK(mode)) && (stream || is_inherited)) {
    add_outside_pipe(opened, stream ? stream->stream() : kNoStream);
    return {};
  }
  const bool is_file = S_ISREG(mode) && !opened.is_deleted();
  if (stream && (!is_file || !sees_mount(pid_, opened.mount)))
    survey_.external.emplace(external_key(opened), opened.target);
  if (is_file) return add_file(opened, stream);
  // /dev/null stays what it is.
  if (stream && (!S_ISCHR(mode) || opened.is_terminal())) {
    survey_.streams.push_back(*stream);
    return {};
  }
  if (S_ISBLK(mode) || (S_ISCHR(mode) && major(opened.status.st_rdev) != MEM_MAJOR))
    return unmovable("has the device " + opened.target + " open");
  const bool is_named = opened.target.starts_with('/') && !opened.is_deleted();
  if (is_named && (S_ISFIFO(mode) || (S_ISDIR(mode) && !is_of_kernel(opened.link))))
    survey_.files[opened.target].kind = S_ISDIR(mode) ? JobFile::DIRECTORY : JobFile::FIFO;
  return {};
}

Status Surveyor::add_file(const Opened& opened, std::optional<StreamUse> stream) {
  if (is_of_kernel(opened.link)) return {};
  if (opened.target.ends_with(" (deleted)") && ::access(opened.target.c_str(), F_OK) != 0)
    return unmovable("has " + opened.target + " open, which still has another name");
  FileUse& use = survey_.files[opened.target];
  add_if_silly_renamed(opened.target, opened.link);
  const bool appends = (opened.flags & O_APPEND) != 0;
  const bool extends =
      appends || ((opened.flags & O_ACCMODE) == O_WRONLY &&
                  opened.position == static_cast<std::uint64_t>(opened.status.st_size));
  use.has_offset = use.has_offset || (opened.writes() && !appends);
  use.written = use.written || opened.writes();
  use.in_place = use.in_place || (opened.writes() && !extends);
  if (stream) {
    stream->set_flags(opened.flags & kComparedFlags);
    stream->set_position((opened.flags & O_APPEND) != 0 ? opened.status.st_size : opened.position);
    use.streams.push_back(*std::move(stream));
  }
  return {};
}

void Surveyor::add_outside_pipe(const Opened& opened, std::uint32_t stream) {
  const int state = poll_descriptor(pid_, opened.fd);
  if (opened.target.starts_with("pipe:") && (state & POLLHUP) != 0) return;
  survey_.external.emplace(external_key(opened), opened.target);
  StreamUse& use = survey_.streams.emplace_back();
  use.set_pid(inner_pid_);
  use.set_fd(opened.fd);
  use.set_stream(stream);
  use.set_inode(opened.status.st_ino);
  use.set_socket(S_ISSOCK(opened.status.st_mode));
  use.set_has_data((state & POLLIN) != 0 ||
                   (stream == kNoStream && is_named_in_arguments(pid_, opened.fd)));
}

// CRIU dumps such a file only with link_remap (check_path_remap in its files-reg.c): a hard link,
// which the job goes on changing, and which the first restore removes. We keep a copy instead.
void Surveyor::add_if_silly_renamed(const std::string& path, const std::string& link) {
  struct statx status {};
  if (is_silly_renamed(path) &&
      ::statx(AT_FDCWD, link.c_str(), 0, STATX_INO | STATX_MNT_ID, &status) == 0)
    survey_.external.emplace(fmt::format("file[{:x}:{:x}]", status.stx_mnt_id, status.stx_ino),
                             path);
}

Status Surveyor::add_mapping(const MemoryArea& area) {
  if (!area.file_backed() || area.name == "/dev/zero" || area.name.starts_with("[anon")) return {};
  if (area.name.starts_with("/SYSV")) return unmovable("uses System V shared memory");
  const bool is_device = area.name.starts_with("/dev/") && !area.name.starts_with("/dev/shm/");
  if (!area.name.starts_with('/') || is_device) return unmovable("has mapped " + area.name);
  if (area.deleted) return {};  // CRIU saves its contents
  FileUse& use = survey_.files[area.name];
  use.executed = use.executed || (area.protection & PROT_EXEC) != 0;
  const std::string link = fmt::format("/proc/{}/map_files/{:x}-{:x}", pid_,
                                       area.range.start.value(), area.range.end.value());
  add_if_silly_renamed(area.name, link);
  if (!area.shared) return {};
  // The link has the mode that the file was opened with: mprotect(2) may allow that much.
  struct stat status {};
  if (::lstat(link.c_str(), &status) < 0) return errno_error(link);
  if ((status.st_mode & S_IWUSR) != 0)
    use.written = use.in_place = use.has_offset = use.mapped = true;
  return {};
}

// Several streams can be one file. A descriptor above them is taken for a saved output.
std::optional<StreamUse> Surveyor::as_stream(const Opened& opened) const {
  const bool is_dev_tty = opened.is_terminal() && opened.status.st_rdev == makedev(TTYAUX_MAJOR, 0);
  for (const int stream : {opened.fd, opened.writes() ? 1 : 0, 2, 1, 0}) {
    if (stream >= plan_.streams_size()) continue;
    if (!(is_dev_tty ? plan_.streams(stream).terminal() : opened.is(plan_.streams(stream))))
      continue;
    StreamUse use;
    use.set_pid(inner_pid_);
    use.set_fd(opened.fd);
    use.set_stream(static_cast<std::uint32_t>(stream));
    use.set_terminal(opened.is_terminal());
    return use;
  }
  return std::nullopt;
}

}  // namespace

JobFile::Kind kind_of_mode(mode_t mode) {
  if (S_ISREG(mode)) return JobFile::REGULAR;
  if (S_ISDIR(mode)) return JobFile::DIRECTORY;
  if (S_ISFIFO(mode)) return JobFile::FIFO;
  return S_ISLNK(mode) ? JobFile::SYMLINK : JobFile::OTHER;
}

bool is_of_kernel(const std::string& path) {
  struct statfs system {};
  if (::statfs(path.c_str(), &system) < 0) return false;
  return system.f_type == PROC_SUPER_MAGIC || system.f_type == SYSFS_MAGIC ||
         system.f_type == CGROUP_SUPER_MAGIC || system.f_type == CGROUP2_SUPER_MAGIC;
}

Result<Survey> survey_job(pid_t root, const local::CheckpointPlan& plan, bool are_frozen) {
  Survey survey;
  Surveyor surveyor(plan, survey);
  for (const ProcessGlance& member : glance_at_trees({root})) {
    const auto process = read_process(member.pid);
    const Status added = process ? surveyor.add_process(*process) : Status(process.error());
    if (added || !are_frozen) continue;
    const Error& why = added.error();
    const std::string who =
        fmt::format("process {} ({})", member.pid, process ? process->command : "?");
    return why.kind == ErrorKind::kUnmovable ? unmovable(who + " " + why.what) : why.within(who);
  }
  return survey;
}

// By a descriptor of ours, for the process may put a file in the socket's place.
bool has_network_socket(pid_t pid) {
  return std::ranges::any_of(
      open_descriptors(pid, SIZE_MAX).value_or(std::vector<int>()), [&](int fd) {
        const OwnedFd held(
            ::open(fmt::format("/proc/{}/fd/{}", pid, fd).c_str(), O_PATH | O_CLOEXEC));
        const std::string link = fmt::format("/proc/self/fd/{}", held.get());
        return link_target(link).starts_with("socket:[") && !is_unix_socket(link);
      });
}

std::set<std::string> shared_with_others(pid_t root, const std::map<std::string, FileUse>& files) {
  std::set<std::string> shared;
  const auto pids = numbered_entries("/proc");
  if (!pids || files.empty()) return shared;
  for (const pid_t pid : *pids) {
    const auto fds = pid == ::getpid() ? std::nullopt : open_descriptors(pid, SIZE_MAX);
    if (!fds) continue;
    for (const int fd : *fds) {
      const std::string link = fmt::format("/proc/{}/fd/{}", pid, fd);
      const auto file = files.find(link_target(link));
      struct stat status {};
      if (file == files.end() || ::lstat(link.c_str(), &status) < 0) continue;
      const bool both_write = file->second.written && (status.st_mode & S_IWUSR) != 0;
      if (!both_write && (file->second.kind != JobFile::FIFO || file->second.closed)) continue;
      // One that has ended by now may have been the job's.
      if (!descends_from(pid, root) && !descends_from(root, pid) && read_process(pid))
        shared.insert(file->first);
    }
  }
  return shared;
}

}  // namespace drover::checkpoint

#include "migrate/tasks/sandbox/traced_calls.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/magic.h>
#include <sched.h>
#include <sys/socket.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/xattr.h>

#include <algorithm>
#include <climits>
#include <csignal>

#include "common/process/tracing/traced_thread.h"
#include "common/selinux.h"
#include "migrate/tasks/sandbox/call_filter.h"
#include "migrate/tasks/sandbox/code_names.h"
#include "migrate/tasks/sandbox/first_process.h"
#include "migrate/tasks/sandbox/launcher.h"
#include "migrate/tasks/stamps.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover::tasks {
namespace {

/// It stands for the parent, the process group and the session that the task has at home.
constexpr pid_t kInitPid = 1;

wire::Discard uses_socket() { return discard_for(wire::CALL, "it uses a socket"); }

/// Without a request for attributes, which the view would take for the task's (statx(2)).
std::optional<dev_t> device_of(const std::string& path) {
  struct statx status {};
  if (::statx(AT_FDCWD, path.c_str(), AT_STATX_DONT_SYNC, 0, &status) < 0) return std::nullopt;
  return makedev(status.stx_dev_major, status.stx_dev_minor);
}

}  // namespace

MaybeDiscard TracedCalls::take(pid_t thread) {
  thread_ = thread;
  const auto traced = TracedThread::born_traced(thread);
  const auto message = traced.event_message();
  if (!message || !traced.read_registers(registers_)) return std::nullopt;  // it has been killed
  if (*message == kOtherArchitecture) return discard_for(wire::CALL, "it runs a 32-bit program");
  // A search of many directories is to be expected of a compiler, and is slow in the view anyway.
  if (registers_.orig_rax != SYS_openat && !awaits_result()) ++count_;
  const Verdict verdict = judge();
  if (const auto* discard = std::get_if<wire::Discard>(&verdict)) return *discard;
  if (const long* result = std::get_if<long>(&verdict)) {
    registers_.orig_rax = ~0ULL;
    registers_.rax = *result;
    static_cast<void>(traced.set_registers(registers_));
  }
  return std::nullopt;
}

TracedCalls::Verdict TracedCalls::judge() {
  const std::uint64_t first = registers_.rdi, second = registers_.rsi, third = registers_.rdx;
  if (const auto is_own_id = single_id_.names_own_ids(registers_))
    return *is_own_id ? Verdict(Runs{}) : discard_for(wire::CALL, "it names another user or group");
  switch (registers_.orig_rax) {
    case SYS_stat:
    case SYS_lstat:
      return Runs{};
    case SYS_uname:
      return write(first, start_.names());
    case SYS_sysinfo:
      return write(first, start_.system());
    case SYS_sched_getaffinity:
      if (!is_own(first)) return about_process(first);
      if (static_cast<unsigned>(second) < start_.cpus().size()) return -EINVAL;
      return write(third, start_.cpus(), std::ssize(start_.cpus()));
    case SYS_getgroups:
      return tell_groups();
    case SYS_getppid:
      return tell_parent();
    case SYS_getpgrp:
      return tell_relative(0, ::getpgid, start_.group());
    case SYS_getpgid:
      return tell_relative(first, ::getpgid, start_.group());
    case SYS_getsid:
      return tell_relative(first, ::getsid, start_.session());
    case SYS_setsid:  // others at home could then signal its group
      if (thread_ != start_.pid()) return Runs{};
      break;
    case SYS_setpgid:
      return judge_group(static_cast<pid_t>(first), static_cast<pid_t>(second));
    case SYS_lseek:
      return announce_offset();
    case SYS_fstat:
    case SYS_newfstatat:
    case SYS_statx:
      return static_cast<unsigned>(first) > STDERR_FILENO ? Runs{} : announce_status();
    case SYS_sendfile:
      return announce_splice(second);
    case SYS_splice:
    case SYS_copy_file_range:
      return announce_splice(first);
    case SYS_timer_create:
    case SYS_timerfd_create:
    case SYS_clock_nanosleep:  // at home it may have CAP_WAKE_ALARM
      if (const auto clock = static_cast<clockid_t>(first);
          clock != CLOCK_REALTIME_ALARM && clock != CLOCK_BOOTTIME_ALARM)
        return Runs{};
      break;
    case SYS_kill:
      return judge_kill();
    case SYS_tkill:
    case SYS_tgkill:
    case SYS_rt_sigqueueinfo:
    case SYS_rt_tgsigqueueinfo:
    case SYS_pidfd_open:
    case SYS_sched_getparam:
    case SYS_sched_getscheduler:
    case SYS_sched_getattr:
      return about_process(first);
    case SYS_getpriority:
    case SYS_setpriority:
      if (static_cast<int>(first) == PRIO_PROCESS)
        return judge_niceness(static_cast<pid_t>(second));
      break;
    case SYS_getrlimit:
      return judge_limit(first, 0, second);
    case SYS_setrlimit:
      return judge_limit(first, second, 0);
    case SYS_prlimit64:
      return is_own(first) ? judge_limit(second, third, registers_.r10) : about_process(first);
    case SYS_flock:
      return judge_lock();
    case SYS_clone3:
      // Its flags could change after they were checked. For a thread or posix_spawn(3), the C
      // library falls back on clone(2).
      if ((unpacked<std::uint64_t>(read(first, sizeof first)) & CLONE_VM) != 0) return -ENOSYS;
      break;
    case SYS_io_uring_setup:
      if (is_called_by(exceptions::kLibuvWithoutRing, thread_, registers_)) return -ENOSYS;
      break;
    case SYS_fstatfs:
      return tell_file_system();
    case SYS_statfs:  // libselinux looks for its file system; df(1) would see the view
      if (!start_.context().empty() && is_string(first, selinux::kMountPoint))
        return tell_selinux_file_system();
      if (const std::string path = read(first, 8); path.starts_with("/sys/") || path == "/selinux")
        return Runs{};
      break;
    case SYS_getxattr:
    case SYS_lgetxattr:
    case SYS_fgetxattr:
    case SYS_setxattr:
    case SYS_lsetxattr:
    case SYS_fsetxattr:
    case SYS_removexattr:
    case SYS_lremovexattr:
    case SYS_fremovexattr:
      return judge_attribute();
    case SYS_open:
    case SYS_creat:
    case SYS_chdir:
      return judge_path(AT_FDCWD, first);
    case SYS_openat:
    case SYS_openat2:
      return judge_path(static_cast<int>(first), second);
    case SYS_connect:  // the view sees a path, but not an abstract name
      if (read(second + sizeof(sa_family_t), 1).starts_with('/')) return Runs{};
      return uses_socket();
    case SYS_shutdown:
      // Node.js calls it on the socket pairs of its children. Home does not repeat it, so it must
      // not reach an inherited socket.
      if (std::ranges::count(start_.streams(), wire::Stream::SOCKET, &wire::Stream::kind) == 0)
        return Runs{};
      return uses_socket();
    case SYS_socket:
      return judge_socket();
    case SYS_bind:
      return uses_socket();
    default:
      break;
  }
  const auto number = static_cast<int>(registers_.orig_rax);
  return discard_for(wire::CALL,
                     fmt::format("it makes system call {} ({})", number, syscall_name(number)));
}

TracedCalls::Verdict TracedCalls::judge_socket() {
  const auto family = static_cast<int>(registers_.rdi);
  if ((family != AF_INET && family != AF_INET6) ||
      static_cast<int>(registers_.rsi) != SOCK_STREAM ||
      !is_called_by(exceptions::kJvmSocketProbe, thread_, registers_))
    return uses_socket();
  if (family == AF_INET6) return -EAFNOSUPPORT;
  registers_.rdi = AF_UNIX;
  if (!TracedThread::born_traced(thread_).set_registers(registers_)) return uses_socket();
  return Runs{};
}

TracedCalls::Verdict TracedCalls::judge_attribute() const {
  const std::string name = read_string(registers_.rsi, XATTR_NAME_MAX);
  if (user_.ids.is_single() && name.starts_with(kAclPrefix))
    return use_acl(std::string(kAclAlias) + name.substr(kAclPrefix.size()));
  if (name != selinux::kLabelAttribute || (start_.context().empty() && !has_node_labels()))
    return Runs{};
  return discard_for(wire::FILE, "it uses the SELinux label of a file");
}

/// The view gives no ACL: it says that there is none, or discards the task.
TracedCalls::Verdict TracedCalls::use_acl(const std::string& name) const {
  const auto is = [&](auto... calls) {
    return ((registers_.orig_rax == std::uint64_t(calls)) || ...);
  };
  std::string path = is(SYS_fgetxattr, SYS_fsetxattr, SYS_fremovexattr)
                         ? path_of_descriptor(registers_.rdi)
                         : read_string(registers_.rdi, PATH_MAX);
  if (!path.starts_with(kOwnProc) &&
      (path.starts_with("/proc/") || path.starts_with("/dev/std") || path.starts_with("/dev/fd")))
    return discard_for(wire::FILE, "it uses the ACL of " + path);
  if (path.empty()) return Runs{};
  if (!path.starts_with('/')) path = fmt::format("{}/{}/cwd/{}", kOwnProc, thread_, path);
  const bool follows = !is(SYS_lgetxattr, SYS_lsetxattr, SYS_lremovexattr);
  long result = 0;
  if (is(SYS_getxattr, SYS_lgetxattr, SYS_fgetxattr)) {
    result = (follows ? ::getxattr : ::lgetxattr)(path.c_str(), name.c_str(), nullptr, 0);
  } else if (is(SYS_removexattr, SYS_lremovexattr, SYS_fremovexattr)) {
    result = (follows ? ::removexattr : ::lremovexattr)(path.c_str(), name.c_str());
  } else {
    const std::string value =
        read(registers_.rdx, std::min<std::size_t>(registers_.r10, XATTR_SIZE_MAX));
    result = (follows ? ::setxattr : ::lsetxattr)(path.c_str(), name.c_str(), value.data(),
                                                  value.size(), 0);
  }
  return result < 0 ? long{-errno} : result;
}

/// A task cannot be less nice than its init, which may yield to the node's owner. Until it raises
/// its niceness, it is then told home's. The raw call gives 20 minus the value (getpriority(2)).
TracedCalls::Verdict TracedCalls::judge_niceness(pid_t pid) const {
  constexpr long kBias = 20;
  const int least = ::getpriority(PRIO_PROCESS, 0), wanted = static_cast<int>(registers_.rdx);
  if (!is_own(pid) || start_.nice() >= least ||
      ::getpriority(PRIO_PROCESS, pid == 0 ? thread_ : pid) != least)
    return about_process(pid);
  if (registers_.orig_rax == SYS_getpriority) return kBias - start_.nice();
  if (wanted > least) return Runs{};
  if (wanted == start_.nice()) return 0L;
  return discard_for(wire::CALL, "it asks for a niceness that the node does not give it");
}

TracedCalls::Verdict TracedCalls::about_process(std::uint64_t pid) const {
  if (is_own(pid)) return Runs{};
  return discard_for(wire::PROCESS, "it refers to another process");
}

TracedCalls::Verdict TracedCalls::judge_kill() {
  const std::int64_t target = static_cast<pid_t>(registers_.rdi);
  has_killed_ = has_killed_ || static_cast<int>(registers_.rsi) == SIGKILL;
  return about_process(target == 0 ? ::getpgid(thread_) : std::abs(target));
}

/// The held process follows the first into a group of its own, where others can signal it.
TracedCalls::Verdict TracedCalls::judge_group(pid_t process, pid_t group) {
  if (process == 0 ? !is_first_process() : process != start_.pid())
    return about_process(is_own(process) ? group : process);
  if (group != 0 && group != start_.pid())
    return discard_for(wire::PROCESS, "it joins another process group");
  leads_group_ = true;
  return Runs{};
}

TracedCalls::Verdict TracedCalls::announce_offset() {
  if (questions_.asker_of_offset(thread_, registers_) == Asker::kProgram)
    announce_if_written(kOffsetAttribute);
  return Runs{};
}

TracedCalls::Verdict TracedCalls::announce_status() {
  if (const Asker asker = questions_.asker_of_status(thread_, registers_); asker != Asker::kProgram)
    announce_if_written(fmt::format("{}{}{}", kStatusAttribute, static_cast<char>(asker), thread_));
  return Runs{};
}

/// Of the first argument. The link of a descriptor has its access mode (proc_pid_fd(5)).
void TracedCalls::announce_if_written(const std::string& attribute) const {
  const std::string path = path_of_descriptor(registers_.rdi);
  if (struct stat link{}; ::lstat(path.c_str(), &link) == 0 && (link.st_mode & S_IWUSR) != 0)
    ::getxattr(path.c_str(), attribute.c_str(), nullptr, 0);
}

/// The view answers by giving the file a size, which the kernel learns from the stat(2).
TracedCalls::Verdict TracedCalls::announce_splice(std::uint64_t source) const {
  const std::string path = path_of_descriptor(source);
  std::array<char, sizeof "/proc"> head{};
  const ssize_t size = ::readlink(path.c_str(), head.data(), head.size());
  if (size <= 0 || !is_kernel_path({head.data(), static_cast<std::size_t>(size)})) return Runs{};
  struct stat status {};
  ::getxattr(path.c_str(), kSpliceAttribute, nullptr, 0);
  ::stat(path.c_str(), &status);
  return Runs{};
}

/// Where the node cannot grant home's limit, the task is told home's, and may not change it.
TracedCalls::Verdict TracedCalls::judge_limit(std::uint64_t resource, std::uint64_t new_at,
                                              std::uint64_t old_at) {
  const auto number = static_cast<unsigned>(resource);
  if (number >= RLIM_NLIMITS) return Runs{};
  const rlimit at_home = unpacked<ResourceLimits>(start_.limits())[number];
  if (packed(limit_on_node(number, at_home)) == packed(at_home)) return Runs{};
  if (new_at != 0 && read(new_at, sizeof at_home) != packed(at_home))
    return discard_for(wire::CALL, "it changes a resource limit that is lower on the node");
  return old_at == 0 ? 0L : write(old_at, packed(at_home));
}

/// FUSE hears only of locks on regular files.
TracedCalls::Verdict TracedCalls::judge_lock() const {
  struct stat status {};
  if (::stat(path_of_descriptor(registers_.rdi).c_str(), &status) == 0 && S_ISREG(status.st_mode))
    return Runs{};
  return discard_for(wire::FILE, "it locks a directory, pipe or device");
}

/// A process's directory `attr` has its SELinux contexts (proc_pid_attr(5)), which here are the
/// node's. It is in a real proc file system, so the view does not hear of it.
TracedCalls::Verdict TracedCalls::judge_path(int directory, std::uint64_t address) const {
  std::string path = read_string(address, PATH_MAX);
  const std::size_t name = fmt::format("/{}/", path).rfind("/attr/");
  if (name == std::string::npos) return Runs{};
  const std::string start = path.starts_with('/')   ? ""
                            : directory == AT_FDCWD ? fmt::format("{}/{}/cwd/", kOwnProc, thread_)
                                                    : path_of_descriptor(directory) + "/";
  // Here `self` is this process, which does not have the task's threads.
  const std::size_t self = path.find("self/task/");
  path.resize(self < name ? self + std::size("self") : name);
  if (device_of(start + path) != device_of(kOwnProc)) return Runs{};
  return discard_for(wire::PROCESS, "it uses its SELinux context");
}

/// What is not in the view, such as a pipe, is of the same kind as at home.
TracedCalls::Verdict TracedCalls::tell_file_system() const {
  struct statfs system {};
  if (::getxattr(path_of_descriptor(registers_.rdi).c_str(), kFileSystemAttribute, &system,
                 sizeof system) < 0)
    return Runs{};
  return write(registers_.rsi, packed(system));
}

/// Else cp(1) and sed(1) would take SELinux to be disabled, and silently drop labels.
TracedCalls::Verdict TracedCalls::tell_selinux_file_system() const {
  constexpr long kFlagsAreValid = 0x20;  // ST_VALID in include/linux/statfs.h
  struct statfs system {};
  system.f_type = SELINUX_MAGIC;
  system.f_bsize = system.f_frsize = ::getpagesize();
  system.f_namelen = NAME_MAX;
  system.f_flags = kFlagsAreValid;
  return write(registers_.rsi, packed(system));
}

TracedCalls::Verdict TracedCalls::tell_parent() const {
  return is_first_process() ? Verdict(long{start_.parent()}) : Runs{};
}

/// The kernel would sort them by their IDs on the node, and a personal node does not have them.
TracedCalls::Verdict TracedCalls::tell_groups() const {
  const long count = std::ssize(user_.groups), room = static_cast<int>(registers_.rdi);
  if (room == 0) return count;
  if (room < count) return -EINVAL;
  return write(registers_.rsi, to_field(std::as_bytes(std::span(user_.groups))), count);
}

TracedCalls::Verdict TracedCalls::tell_relative(std::uint64_t pid, pid_t (*ask)(pid_t),
                                                pid_t at_home) const {
  const auto named = static_cast<pid_t>(pid);
  if (is_own(named) && ask(named == 0 ? thread_ : named) == kInitPid) return long{at_home};
  return about_process(pid);
}

/// Or was. 0 is the caller.
bool TracedCalls::is_own(pid_t pid) const {
  if (pid == 0 || (pid > last_pid_ && pid - last_pid_ <= kPidsOfTask)) return true;
  return pid > kInitPid && ::getpgid(pid) >= 0;
}

bool TracedCalls::is_first_process() const {
  return ::syscall(SYS_tgkill, start_.pid(), thread_, 0) == 0;
}

std::string TracedCalls::path_of_descriptor(std::uint64_t fd) const {
  return fmt::format("{}/{}/fd/{}", kOwnProc, thread_, static_cast<int>(fd));
}

bool TracedCalls::is_string(std::uint64_t address, const std::string& text) const {
  return read(address, text.size() + 1) == text + '\0';
}

std::string TracedCalls::read_string(std::uint64_t address, std::size_t most_bytes) const {
  const std::string text = read(address, most_bytes);
  return text.substr(0, text.find('\0'));
}

/// As much as is mapped.
std::string TracedCalls::read(std::uint64_t address, std::size_t bytes) const {
  std::string text(bytes, '\0');
  const iovec here{text.data(), bytes}, there{reinterpret_cast<void*>(address), bytes};
  text.resize(std::max<ssize_t>(::process_vm_readv(thread_, &here, 1, &there, 1, 0), 0));
  return text;
}

TracedCalls::Verdict TracedCalls::write(std::uint64_t address, const std::string& bytes,
                                        long result) const {
  const iovec here{const_cast<char*>(bytes.data()), bytes.size()};
  const iovec there{reinterpret_cast<void*>(address), bytes.size()};
  if (::process_vm_writev(thread_, &here, 1, &there, 1, 0) == std::ssize(bytes)) return result;
  return discard_for(wire::CALL, "its memory cannot be written");
}

}  // namespace drover::tasks

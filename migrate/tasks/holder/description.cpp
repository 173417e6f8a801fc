#include "migrate/tasks/holder/description.h"

#include <elf.h>
#include <fmt/format.h>
#include <poll.h>
#include <sched.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/uio.h>
#include <sys/utsname.h>

#include <algorithm>
#include <climits>

#include "common/process/pidfd.h"
#include "common/process/proc_status.h"
#include "migrate/tasks/agent/local_files.h"

namespace drover::tasks {
namespace {

std::string proc_path(pid_t pid, std::string_view name) {
  return fmt::format("/proc/{}/{}", pid, name);
}

// Nothing of a user's file system is waited for.
wire::FileId id_at(const std::string& path) {
  struct statx status {};
  ::statx(AT_FDCWD, path.c_str(), AT_STATX_DONT_SYNC, STATX_INO, &status);
  wire::FileId id;
  id.set_device(makedev(status.stx_dev_major, status.stx_dev_minor));
  id.set_inode(status.stx_ino);
  return id;
}

std::string surroundings_of(pid_t pid, const ProcStatus& status) {
  std::string all = read_kernel_text(proc_path(pid, "attr/current"));
  for (const char* name : {"root", "ns/mnt", "ns/user", "ns/pid", "ns/pid_for_children", "ns/uts",
                           "ns/time", "ns/net", "ns/cgroup"})
    all += link_target(AT_FDCWD, proc_path(pid, name).c_str());
  return all.append(status.line("Seccomp_filters").value_or(""));
}

Status check_confinement(pid_t pid, const ProcStatus& status) {
  static const std::string own =
      surroundings_of(::getpid(), ProcStatus(read_kernel_text("/proc/self/status")));
  // Landlock does not show in /proc, but needs no_new_privs (landlock_restrict_self(2)).
  if (status.decimal("NoNewPrivs") != 0U || surroundings_of(pid, status) != own)
    return refusal("it is confined");
  if (status.hexadecimal("CapPrm") != 0U) return refusal("it has capabilities");
  if (!read_kernel_text(proc_path(pid, fmt::format("task/{}/children", pid))).empty())
    return refusal("it has children");
  return {};
}

Result<std::vector<id_t>> plain_ids(const ProcStatus& status, uid_t owner) {
  constexpr std::size_t kKindsOfId = 4;
  std::vector<id_t> ids{owner, static_cast<id_t>(status.decimal("Gid").value_or(~0U))};
  for (std::size_t i = 0; i < kKindsOfId; ++i)
    if (status.decimal("Uid", i) != ids[0] || status.decimal("Gid", i) != ids[1])
      return refusal("it runs as another user or group");
  for (const std::string& group : split_words(status.line("Groups").value_or("")))
    ids.push_back(parse_number<id_t>(group).value_or(~0U));
  return ids;
}

/// /proc/PID/limits has them in the order of their numbers; prlimit(2) needs CAP_SYS_RESOURCE.
Result<ResourceLimits> limits_of(pid_t pid) {
  constexpr std::size_t kNameColumns = 26;
  // Processes on a node do not count against it.
  constexpr rlim_t kLeastProcesses = 1024;
  const auto rows = split_words(read_kernel_text(proc_path(pid, "limits")), "\n");
  ResourceLimits limits{};
  for (std::size_t i = 0; i < limits.size(); ++i) {
    const auto words = split_words(i + 1 < rows.size() ? rows[i + 1].substr(kNameColumns) : "");
    if (words.size() < 2) return process_gone("it has been killed");
    limits[i] = {parse_number(words[0]).value_or(RLIM_INFINITY),
                 parse_number(words[1]).value_or(RLIM_INFINITY)};
  }
  if (limits[RLIMIT_NPROC].rlim_cur < kLeastProcesses) return refusal("its processes are limited");
  return limits;
}

Status add_program(const FreshProcess& process, wire::Start& start) {
  const pid_t pid = process.pid();
  std::array<char, PATH_MAX + 1> path{};
  const iovec here{path.data(), PATH_MAX};
  const iovec there{reinterpret_cast<void*>(process.auxiliary_value("/proc", AT_EXECFN)), PATH_MAX};
  if (::process_vm_readv(pid, &here, 1, &there, 1, 0) <= 0) return errno_error("its program");
  start.set_program(path.data());
  // On the node, /proc/self/exe is at first one of ours.
  if (start.program().starts_with("/proc/")) return refusal("it was executed through /proc");
  *start.mutable_executable() = executable_of(pid);
  start.set_arguments(arguments_of(pid));
  DROVER_TRY(*start.mutable_environment(), read_proc_file(proc_path(pid, "environ")));
  if (start.arguments().size() + start.environment().size() > Description::kMostWordBytes)
    return refusal("its arguments are too long");
  const std::string directory = link_target(AT_FDCWD, proc_path(pid, "cwd").c_str());
  start.set_directory(directory == "/" ? "" : directory);
  *start.mutable_directory_id() = id_at(proc_path(pid, "cwd"));
  return {};
}

Status add_attributes(pid_t pid, const ProcStatus& status, wire::Start& start) {
  DROVER_TRY(const ProcStat stat, ProcStat::read(pid));
  DROVER_TRY(const ResourceLimits limits, limits_of(pid));
  start.set_pid(pid);
  start.set_parent(stat[ProcStat::kParent]);
  start.set_group(::getpgid(pid));
  start.set_session(::getsid(pid));
  start.set_terminal(stat[ProcStat::kTerminal]);
  start.set_limits(packed(limits));
  start.set_nice(::getpriority(PRIO_PROCESS, pid));
  start.set_blocked_signals(status.hexadecimal("SigBlk").value_or(0));
  start.set_ignored_signals(status.hexadecimal("SigIgn").value_or(0));
  start.set_umask(parse_number(trimmed(status.line("Umask").value_or(""), " \t"), 8).value_or(0));
  if (read_kernel_number(proc_path(pid, "personality")) != 0U)
    return refusal("it has a personality");
  if (::sched_getscheduler(pid) != SCHED_OTHER) return refusal("it has a scheduling policy");

  std::string cpus(sizeof(cpu_set_t), '\0');
  const long size = ::syscall(SYS_sched_getaffinity, pid, cpus.size(), cpus.data());
  utsname names{};
  struct sysinfo system {};
  if (size < 0 || ::uname(&names) < 0 || ::sysinfo(&system) < 0) return errno_error("its machine");
  start.set_cpus(cpus.substr(0, size));
  start.set_names(packed(names));
  start.set_system(packed(system));
  return {};
}

Status add_descriptors(pid_t pid, Description& description) {
  DROVER_TRY(const Pidfd process, Pidfd::open(pid));
  DROVER_TRY(const std::vector<int> numbers, numbered_entries(proc_path(pid, "fd")));
  if (numbers.size() > kMostDescriptors) return refusal("it has too many descriptors");
  for (const int number : numbers) {
    description.order.add_numbers(number);
    if (!description.descriptors.emplace_back(process.duplicate(number)))
      return errno_error("pidfd_getfd");
  }
  return {};
}

}  // namespace

std::string arguments_of(pid_t pid) { return read_kernel_text(proc_path(pid, "cmdline")); }

wire::FileId executable_of(pid_t pid) { return id_at(proc_path(pid, "exe")); }

Result<Description> describe_process(const FreshProcess& process, uid_t owner) {
  const pid_t pid = process.pid();
  Description description;
  DROVER_TRY(const ProcStatus status, ProcStatus::read(pid));
  DROVER_TRY(description.ids, plain_ids(status, owner));
  DROVER_CHECK(check_confinement(pid, status));
  // Its files there are root's if its user may not look into it (proc_pid(5)).
  if (struct stat file{};
      ::stat(proc_path(pid, "environ").c_str(), &file) < 0 || file.st_uid != owner)
    return refusal("it is not dumpable");
  DROVER_CHECK(add_program(process, *description.order.mutable_start()));
  DROVER_CHECK(add_attributes(pid, status, *description.order.mutable_start()));
  DROVER_CHECK(add_descriptors(pid, description));
  return description;
}

bool is_sleeping(pid_t pid) {
  const std::string call = read_kernel_text(proc_path(pid, "syscall"));
  const int number = parse_number<int>(call.substr(0, call.find(' '))).value_or(-1);
  return number == SYS_nanosleep || number == SYS_clock_nanosleep;
}

bool awaits_input(pid_t pid, pid_t parent) {
  const auto numbers = numbered_entries(proc_path(pid, "fd"));
  return numbers && std::ranges::any_of(*numbers, [&](int number) {
           const std::string name = fmt::format("fd/{}", number);
           const std::string file = link_target(AT_FDCWD, proc_path(pid, name).c_str());
           if (!file.starts_with("pipe:")) return false;
           const OwnedFd end = duplicate_descriptor(pid, number);
           pollfd writers{end.get(), 0, 0};
           return (::fcntl(end.get(), F_GETFL) & O_ACCMODE) == O_RDONLY &&
                  ::poll(&writers, 1, 0) == 0 &&
                  file != link_target(AT_FDCWD, proc_path(parent, name).c_str());
         });
}

}  // namespace drover::tasks

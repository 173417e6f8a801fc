#include "migrate/tasks/holder/description.h"

#include <elf.h>
#include <fmt/format.h>
#include <sched.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <sys/uio.h>
#include <sys/utsname.h>

#include <climits>

#include "common/process/pidfd.h"
#include "common/process/proc_status.h"
#include "common/selinux.h"
#include "migrate/process_status.h"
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
  std::string all(status.line("Seccomp_filters").value_or(""));
  for (const char* name : {"root", "ns/mnt", "ns/user", "ns/pid", "ns/pid_for_children", "ns/uts",
                           "ns/time", "ns/net", "ns/cgroup"})
    all += link_target(AT_FDCWD, proc_path(pid, name).c_str());
  return all;
}

/// What keeps a process from moving keeps it from being a task. allow-profiles is no exception,
/// since the agent is under no profile. Gives Description::ids.
Result<std::vector<id_t>> check_rights(pid_t pid, const ProcStatus& status, uid_t owner) {
  static const std::string own =
      surroundings_of(::getpid(), ProcStatus(read_kernel_text("/proc/self/status")));
  DROVER_TRY(const ProcessStatus process, read_process(pid));
  if (process.uids[0] == 0) return Why(Reason::kRoot).as_error(ErrorKind::kRefused);
  // Landlock does not show in /proc, but needs no_new_privs (landlock_restrict_self(2)).
  if (status.decimal("NoNewPrivs") != 0U || surroundings_of(pid, status) != own)
    return refusal("it runs in a container or sandbox");
  if (const auto objections = objections_to_moving(process, {}, true); !objections.empty())
    return refusal("it " + objections.front().words, objections.front().reason);
  if (process.uids[0] != owner) return refusal("it runs as another user");
  if (!read_kernel_text(proc_path(pid, fmt::format("task/{}/children", pid))).empty())
    return refusal("it has children");
  std::vector<id_t> ids{owner, process.gids[0]};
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
  if (selinux::is_enabled()) {
    DROVER_TRY(const std::string context, read_proc_file(proc_path(pid, "attr/current")));
    start.set_context(context.substr(0, context.find('\0')));
  }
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
  DROVER_TRY(description.ids, check_rights(pid, status, owner));
  DROVER_CHECK(add_program(process, *description.order.mutable_start()));
  DROVER_CHECK(add_attributes(pid, status, *description.order.mutable_start()));
  DROVER_CHECK(add_descriptors(pid, description));
  return description;
}

}  // namespace drover::tasks

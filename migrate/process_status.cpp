#include "migrate/process_status.h"

#include <fmt/format.h>
#include <fnmatch.h>
#include <linux/capability.h>
#include <linux/seccomp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "common/exceptions.h"
#include "common/kernel_features.h"
#include "common/kernel_file.h"
#include "common/process/proc_stat.h"
#include "common/process/proc_status.h"
#include "common/process/user_namespace.h"
#include "common/text.h"
#include "migrate/process_holder.h"

namespace drover {
namespace {

constexpr unsigned long kKernelThreadFlag = 0x00200000;  // PF_KTHREAD of linux/sched.h
constexpr unsigned long kNoExecFlag = 0x40;              // PF_FORKNOEXEC
/// pam_systemd(8) gives CAP_WAKE_ALARM to logins on a seat. It allows only timers that wake the
/// machine (capabilities(7)), and P makes those at home.
constexpr std::uint64_t kHarmlessCapabilities = std::uint64_t{1} << CAP_WAKE_ALARM;

/// Leaves `value` as it is if there is no such line; false if its value is no number.
template <class T>
bool take_number(const ProcStatus& status, std::string_view name, T& value, std::size_t index = 0) {
  const auto number = status.decimal(name, index);
  if (number) value = static_cast<T>(*number);
  return number || !status.line(name);
}

/// The files of a process that is not dumpable belong to root (task_dump_owner in the kernel's
/// fs/proc/base.c), and so do those of one that is ending, which has no memory any more. Of root's
/// own processes this cannot be told from outside.
bool looks_dumpable(const std::string& directory, uid_t effective) {
  struct stat status {};
  if (::stat((directory + "/status").c_str(), &status) < 0) return true;
  if (status.st_uid == effective) return true;
  const auto text = read_proc_file(directory + "/status");
  return !text || !ProcStatus(*text).has_memory();
}

/// "USER:ROLE:TYPE", and then perhaps a level. The second type is that of services which the policy
/// does not know.
bool is_unconfined_context(std::string_view context) {
  for (int field = 0; field < 2; ++field) {
    const std::size_t colon = context.find(':');
    if (colon == std::string_view::npos) return false;
    context.remove_prefix(colon + 1);
  }
  const std::string_view type = context.substr(0, context.find(':'));
  return type == "unconfined_t" || type == "unconfined_service_t";
}

std::string read_confinement(const std::string& directory) {
  // Of the LSMs with profiles, AppArmor is the one that answers here; "unconfined" is none.
  for (const char* file : {"/attr/apparmor/current", "/attr/current"}) {
    auto text = read_proc_file(directory + file);
    if (!text) continue;
    text->resize(std::min(text->find('\0'), text->size()));  // SELinux ends it so
    const auto found = split_words(*text);
    std::string label(found.empty() ? "" : found[0]);
    if (label.empty() || label == "unconfined" || label == "kernel") return "";
    // Ubuntu has profiles that confine nothing, for programs that make user namespaces. In complain
    // mode, as classic snaps have it, only "deny" rules hold: P is still under them when it opens
    // a file or executes a program. A stack with a profile that enforces is "(mixed)".
    if (found.back() == "(unconfined)" || found.back() == "(complain)") return "";
    using exceptions::kBwrapProfile;
    if (kBwrapProfile.note_if(found.size() == 2 && label == kBwrapProfile.mark)) return "";
    return found.size() == 1 && is_unconfined_context(label) ? "" : label;
  }
  return "";
}

}  // namespace

Result<ProcessStatus> read_process(pid_t pid, const std::string& root) {
  const std::string directory = root + "/" + std::to_string(pid);
  ProcessStatus process;
  process.pid = pid;
  const auto stat = read_proc_file(directory + "/stat");
  const auto status = read_proc_file(directory + "/status");
  if (!stat || !status) return Error{ESRCH, "process " + std::to_string(pid)};
  DROVER_CHECK(parse_process_stat(*stat, process));
  DROVER_CHECK(parse_process_status(*status, process));
  process.dumpable = looks_dumpable(directory, process.uids[1]);
  process.confinement = read_confinement(directory);
  if (const auto owner = user_namespace_owner(pid, root); owner != 0U && process.uids[0] != 0)
    process.container_owner = owner;
  return process;
}

Transfers transfers_of(pid_t pid) {
  const ProcStatus io(read_kernel_text(fmt::format("/proc/{}/io", pid)));
  const auto count = [&](const char* name) { return io.decimal(name).value_or(0); };
  return {count("syscr") + count("syscw"), count("rchar") + count("wchar")};
}

std::optional<ProcessGlance> glance_at_process(pid_t pid, const std::string& root) {
  const std::string stat = read_kernel_text(root + "/" + std::to_string(pid) + "/stat");
  ProcessStatus process;
  if (!parse_process_stat(stat, process) || process.kernel_thread) return std::nullopt;
  return ProcessGlance{pid,
                       process.parent,
                       process.start_ticks,
                       process.cpu_ns,
                       process.command,
                       process.has_executed,
                       process.state == 'Z' && process.threads <= 1};
}

Result<std::vector<ProcessGlance>> glance_at_processes(const std::string& root) {
  DROVER_TRY(const std::vector<pid_t> pids, numbered_entries(root));
  std::vector<ProcessGlance> found;
  found.reserve(pids.size());
  for (const pid_t pid : pids)
    if (const auto glance = glance_at_process(pid, root)) found.push_back(*glance);
  return found;
}

Status parse_process_status(std::string_view text, ProcessStatus& process) {
  const ProcStatus status{std::string(text)};
  if (!status.line("Uid")) return unexpected_state("/proc/PID/status: no Uid line");
  bool good = take_number(status, "Threads", process.threads) &&
              take_number(status, "TracerPid", process.tracer) &&
              take_number(status, "Seccomp", process.seccomp) &&
              take_number(status, "Seccomp_filters", process.seccomp_filters);
  for (std::size_t i = 0; i < process.uids.size(); ++i)
    good = good && take_number(status, "Uid", process.uids[i], i) &&
           take_number(status, "Gid", process.gids[i], i);
  const auto capabilities = status.hexadecimal("CapPrm");
  if (!good || (!capabilities && status.line("CapPrm")))
    return unexpected_state("/proc/PID/status: malformed");
  process.permitted_capabilities = capabilities.value_or(0);
  process.nested = status.decimal("NSpid", 1).has_value();
  for (std::size_t level = 1; const auto pid = status.decimal("NStgid", level); ++level)
    process.nested_init = *pid == 1;
  process.rss_bytes = status.decimal("VmRSS").value_or(0) << 10;
  process.rss_file_bytes = status.decimal("RssFile").value_or(0) << 10;
  process.library_bytes = status.decimal("VmLib").value_or(0) << 10;
  process.swap_bytes = status.decimal("VmSwap").value_or(0) << 10;
  return {};
}

Status parse_process_stat(std::string_view text, ProcessStatus& process) {
  DROVER_TRY(const ProcStat stat, ProcStat::parse(text));
  process.command = stat.command();
  process.state = stat.state();
  process.parent = static_cast<pid_t>(stat[ProcStat::kParent]);
  process.threads = static_cast<unsigned>(stat[ProcStat::kThreads]);
  process.start_ticks = stat[ProcStat::kStartTicks];
  process.kernel_thread = stat[ProcStat::kFlags] & kKernelThreadFlag;
  process.has_executed = (stat[ProcStat::kFlags] & kNoExecFlag) == 0;
  process.system_ns = stat.nanoseconds(ProcStat::kSystemTicks);
  process.minor_faults = stat[ProcStat::kMinorFaults];
  process.children_ns = stat.nanoseconds(ProcStat::kChildrenUserTicks) +
                        stat.nanoseconds(ProcStat::kChildrenSystemTicks);
  process.cpu_ns = stat.nanoseconds(ProcStat::kUserTicks) + process.system_ns;
  return {};
}

std::vector<Why> objections_to_moving(const ProcessStatus& process, const MayLeave& allowed,
                                      bool tracer_is_ours) {
  const auto only = [](Reason reason, std::string words) {
    return std::vector{Why(reason, std::move(words))};
  };
  if (process.state == 'Z' && process.threads > 1)
    return only(Reason::kUnmovable, "has a main thread that has exited");
  if (process.state == 'Z' || process.state == 'X') return only(Reason::kExited, "has exited");
  if (process.kernel_thread) return only(Reason::kUnmovable, "is a kernel thread");
  if (const auto objection = kernel_objection())
    return only(Reason::kNodeUnfit, "runs on a kernel that " + *objection);
  std::vector<Why> reasons;
  const uid_t uid = process.uids[0];
  const auto differs = [](const auto& ids) {
    return ids[1] != ids[0] || ids[2] != ids[0] || ids[3] != ids[0];
  };
  if (differs(process.uids) || differs(process.gids))
    reasons.emplace_back(Reason::kPrivileged, "runs with setuid or setgid privileges");
  if (uid == 0 && !allowed.root)
    reasons.emplace_back(Reason::kRoot,
                         "runs as root, which this node does not allow (allow-root-jobs)");
  if (const auto capabilities = process.permitted_capabilities & ~kHarmlessCapabilities;
      uid != 0 && capabilities != 0 && !process.container_owner)
    reasons.emplace_back(Reason::kPrivileged,
                         fmt::format("has capabilities ({:#x})", capabilities));
  if (!process.dumpable)
    reasons.emplace_back(Reason::kPrivileged, "is not dumpable: it protects its memory");
  const auto fits = [&](std::string_view pattern) {
    return fnmatch(std::string(pattern).c_str(), process.confinement.c_str(), 0) == 0;
  };
  if (!process.confinement.empty() && std::ranges::none_of(split_words(allowed.profiles), fits))
    reasons.emplace_back(Reason::kConfined,
                         "is confined by security profile " + process.confinement);
  if (process.tracer != 0 && !tracer_is_ours && !is_process_holder(process.tracer))
    reasons.emplace_back(Reason::kTraced, fmt::format("is traced by process {}", process.tracer));
  if (process.seccomp == SECCOMP_MODE_STRICT)
    reasons.emplace_back(Reason::kSeccomp, "is in strict seccomp mode");
  return reasons;
}

std::vector<Why> objections_to_checkpoints(ProcessStatus process) {
  process.container_owner.reset();
  auto reasons = objections_to_moving(process, {.root = true}, /*tracer_is_ours=*/true);
  if (process.seccomp == SECCOMP_MODE_FILTER)
    reasons.emplace_back(Reason::kSeccomp, "has its own seccomp filter");
  if (process.nested_init)
    reasons.emplace_back(Reason::kUnmovable, "is the init process of a pid namespace");
  return reasons;
}

Error declined(const Why& objection) {
  return objection.as_error(ErrorKind::kUnmovable).within("declined");
}

}  // namespace drover

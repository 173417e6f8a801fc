#include "migrate/process_status.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/capability.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <csignal>
#include <filesystem>

#include "common/kernel_features.h"
#include "common/owned_fd.h"
#include "common/process/proc_status.h"

namespace drover {
namespace {

constexpr unsigned long kKernelThreadFlag = 0x00200000;  // PF_KTHREAD of linux/sched.h
/// pam_systemd(8) gives CAP_WAKE_ALARM to logins on a seat. It allows only timers that wake the
/// machine (capabilities(7)), and P makes those at home.
constexpr std::uint64_t kHarmlessCapabilities = std::uint64_t{1} << CAP_WAKE_ALARM;

Result<std::string> read_small_file(const std::string& path) {
  OwnedFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd) return errno_error(path);
  std::string text;
  char buffer[4096];
  for (;;) {
    const ssize_t n = ::read(fd.get(), buffer, sizeof buffer);
    if (n == 0) return text;
    if (n > 0)
      text.append(buffer, static_cast<std::size_t>(n));
    else if (errno != EINTR)
      return errno_error(path);
  }
}

template <class T>
bool parse_number(std::string_view text, T& value, int base = 10) {
  const auto [end, code] = std::from_chars(text.data(), text.data() + text.size(), value, base);
  return code == std::errc() && end == text.data() + text.size();
}

std::vector<std::string_view> words(std::string_view text) {
  std::vector<std::string_view> found;
  std::size_t at = 0;
  while ((at = text.find_first_not_of(" \t\n", at)) != std::string_view::npos) {
    const std::size_t end = std::min(text.find_first_of(" \t\n", at), text.size());
    found.push_back(text.substr(at, end - at));
    at = end;
  }
  return found;
}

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
  const auto text = read_small_file(directory + "/status");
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
    auto text = read_small_file(directory + file);
    if (!text) continue;
    text->resize(std::min(text->find('\0'), text->size()));  // SELinux ends it so
    const auto found = words(*text);
    std::string label(found.empty() ? "" : found[0]);
    if (label.empty() || label == "unconfined" || label == "kernel") return "";
    // Ubuntu has profiles that confine nothing, for programs that make user namespaces. In complain
    // mode, as classic snaps have it, only "deny" rules hold: P is still under them when it opens
    // a file or executes a program. A stack with a profile that enforces is "(mixed)".
    if (found.back() == "(unconfined)" || found.back() == "(complain)") return "";
    return found.size() == 1 && is_unconfined_context(label) ? "" : label;
  }
  return "";
}

}  // namespace

Result<ProcessStatus> read_process(pid_t pid, const std::string& root) {
  const std::string directory = root + "/" + std::to_string(pid);
  ProcessStatus process;
  process.pid = pid;
  const auto stat = read_small_file(directory + "/stat");
  const auto status = read_small_file(directory + "/status");
  if (!stat || !status) return Error{ESRCH, "process " + std::to_string(pid)};
  DROVER_CHECK(parse_process_stat(*stat, process));
  DROVER_CHECK(parse_process_status(*status, process));
  process.dumpable = looks_dumpable(directory, process.uids[1]);
  process.confinement = read_confinement(directory);
  return process;
}

Transfers transfers_of(pid_t pid) {
  const auto text = read_small_file(fmt::format("/proc/{}/io", pid));
  if (!text) return {};
  const auto fields = words(*text);
  Transfers sum;
  for (std::size_t i = 0; i + 1 < fields.size(); i += 2) {
    std::uint64_t count = 0;
    if (!parse_number(fields[i + 1], count)) continue;
    if (fields[i].starts_with("sysc")) sum.calls += count;
    if (fields[i].ends_with("char:")) sum.bytes += count;
  }
  return sum;
}

Result<OwnedFd> open_pidfd(pid_t pid) {
  OwnedFd fd(static_cast<int>(::syscall(SYS_pidfd_open, pid, 0)));
  if (!fd) return errno_error("process " + std::to_string(pid));
  return fd;
}

Result<std::vector<pid_t>> list_processes(const std::string& root) {
  std::vector<pid_t> pids;
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator(root, error)) {
    pid_t pid = 0;
    if (parse_number(entry.path().filename().native(), pid) && pid > 0) pids.push_back(pid);
  }
  if (error) return Error{error.value(), root};
  return pids;
}

Result<std::vector<ProcessGlance>> glance_at_processes(const std::string& root) {
  DROVER_TRY(const std::vector<pid_t> pids, list_processes(root));
  std::vector<ProcessGlance> found;
  found.reserve(pids.size());
  for (const pid_t pid : pids) {
    const auto stat = read_small_file(root + "/" + std::to_string(pid) + "/stat");
    ProcessStatus process;
    if (!stat || !parse_process_stat(*stat, process) || process.kernel_thread) continue;
    found.push_back({pid, process.parent, process.start_ticks, process.cpu_ns});
  }
  return found;
}

Status parse_process_status(std::string_view text, ProcessStatus& process) {
  const ProcStatus status{std::string(text)};
  if (!status.line("Uid")) return unexpected_state("/proc/PID/status: no Uid line");
  bool good = take_number(status, "Threads", process.threads) &&
              take_number(status, "TracerPid", process.tracer) &&
              take_number(status, "Seccomp", process.seccomp);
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
  process.swap_bytes = status.decimal("VmSwap").value_or(0) << 10;
  return {};
}

Status parse_process_stat(std::string_view text, ProcessStatus& process) {
  // The command is in parentheses and may hold some itself: it ends at the last one.
  const std::size_t open = text.find('(');
  const std::size_t close = text.rfind(')');
  if (open == std::string_view::npos || close == std::string_view::npos || close < open)
    return unexpected_state("/proc/PID/stat: malformed");
  process.command = text.substr(open + 1, close - open - 1);
  const auto fields = words(text.substr(close + 1));  // field 3 of proc(5) is fields[0]
  unsigned long flags = 0;
  std::uint64_t user = 0;
  std::uint64_t system = 0;
  if (fields.size() < 20 || fields[0].size() != 1 || !parse_number(fields[1], process.parent) ||
      !parse_number(fields[6], flags) || !parse_number(fields[11], user) ||
      !parse_number(fields[12], system) || !parse_number(fields[19], process.start_ticks))
    return unexpected_state("/proc/PID/stat: malformed");
  process.state = fields[0][0];
  process.kernel_thread = flags & kKernelThreadFlag;
  const auto ticks_per_second = static_cast<std::uint64_t>(::sysconf(_SC_CLK_TCK));
  process.cpu_ns = (user + system) * (1'000'000'000 / ticks_per_second);
  process.system_ns = system * (1'000'000'000 / ticks_per_second);
  return {};
}

std::vector<std::string> objections_to_moving(const ProcessStatus& process, bool root_allowed,
                                              bool tracer_is_ours) {
  std::vector<std::string> reasons;
  if (process.state == 'Z' && process.threads > 1) return {"has a main thread that has exited"};
  if (process.state == 'Z' || process.state == 'X') return {"has exited"};
  if (process.kernel_thread) return {"is a kernel thread"};
  if (!has_checkpoint_restore()) return {"runs on a kernel without CONFIG_CHECKPOINT_RESTORE"};
  const uid_t uid = process.uids[0];
  const auto differs = [](const auto& ids) {
    return ids[1] != ids[0] || ids[2] != ids[0] || ids[3] != ids[0];
  };
  if (differs(process.uids) || differs(process.gids))
    reasons.push_back("runs with setuid or setgid privileges");
  if (uid == 0 && !root_allowed)
    reasons.push_back("runs as root, which this node does not allow (allow-root-jobs)");
  if (const auto capabilities = process.permitted_capabilities & ~kHarmlessCapabilities;
      uid != 0 && capabilities != 0)
    reasons.push_back(fmt::format("has capabilities ({:#x})", capabilities));
  if (!process.dumpable) reasons.push_back("is not dumpable: it protects its memory");
  if (!process.confinement.empty())
    reasons.push_back("is confined by security profile " + process.confinement);
  if (process.tracer != 0 && !tracer_is_ours)
    reasons.push_back(fmt::format("is traced by process {}", process.tracer));
  if (process.seccomp != 0) reasons.push_back("has its own seccomp filter");
  // The kernel treats its signals specially, and in a sandbox pid 1 is taken.
  if (process.nested_init) reasons.push_back("is the init process of a pid namespace");
  return reasons;
}

}  // namespace drover

#include "migrate/migrated/programs/spawn.h"

#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <pwd.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstring>
#include <filesystem>
#include <functional>

#include "common/daemon_priority.h"
#include "common/kernel_file.h"
#include "common/personal_files.h"
#include "common/privileges.h"
#include "common/process/proc_status.h"
#include "common/text.h"
#include "migrate/debug_switch.h"
#include "migrate/deputy/serving/serving_niceness.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/image/known_digests.h"
#include "migrate/migrated/programs/spawn_cgroup.h"
#include "migrate/process_holder.h"
#include "remote-syscall/home/ahead/lookup_history.h"

extern char** environ;

namespace drover {
namespace {

constexpr int kSocketFd = 3;
/// What a deputy may do beyond its own user, all of it for the process that it holds: trace it,
/// open its files in /proc (mem, pagemap and fd are closed to other users whatever ptrace would
/// allow), end it, have it run before others while it stands still for a move, and open the files
/// that it has mapped. It drops the first two as soon as it has started its user thread.
constexpr int kDeputyCapabilities[] = {
    CAP_SETUID, CAP_SETGID,   CAP_SYS_PTRACE,        CAP_DAC_OVERRIDE,
    CAP_KILL,   CAP_SYS_NICE, CAP_CHECKPOINT_RESTORE};
constexpr int kReaderCapabilities[] = {CAP_SYS_PTRACE, CAP_DAC_OVERRIDE, CAP_KILL, CAP_SYS_NICE,
                                       CAP_SYS_ADMIN};

/// Passed on: how to log, and how the sanitizers are set up.
constexpr const char* kInherited[] = {
    "PATH=",          "JOURNAL_STREAM=", "INVOCATION_ID=", "ASAN_OPTIONS=",
    "UBSAN_OPTIONS=", "TSAN_OPTIONS=",   "LSAN_OPTIONS="};

/// Everything the child needs, made before the fork: migrated has threads (ZeroMQ's), so the
/// child may not count on locks, and so not on memory, between fork and exec.
struct Launch {
  std::string program;
  std::vector<std::string> arguments;
  std::vector<std::string> environment;
  std::vector<std::string> join;
  std::function<Status()> take_identity;
  int digests = -1;
  int orders = -1;
  OwnedFd debug_switch;
  bool blocks_signals = false;
};

std::vector<std::string> child_environment(const SpawnSettings& settings) {
  std::vector<std::string> environment;
  for (char** entry = environ; *entry != nullptr; ++entry)
    for (const char* name : kInherited)
      if (std::strncmp(*entry, name, std::strlen(name)) == 0) environment.emplace_back(*entry);
  // On a borrowed host the programs have their libraries beside them.
  for (const char* name : {"LD_LIBRARY_PATH", kDirectoryVariable})
    if (const std::string value = variable(name); is_personal_daemon() && !value.empty())
      environment.push_back(name + ("=" + value));
  if (!settings.fault.empty()) environment.push_back("DROVER_FAULT=" + settings.fault);
  return environment;
}

/// What went wrong in the child, as it comes through the pipe.
struct ChildError {
  int code = 0;
  char step[64] = {};
};

[[noreturn]] void give_up(int pipe, const char* step, int code) {
  ChildError error;
  error.code = code;
  std::strncpy(error.step, step, sizeof error.step - 1);
  [[maybe_unused]] const ssize_t n = ::write(pipe, &error, sizeof error);
  ::_exit(127);
}

/// Joining is a courtesy: a group that will not have the child does not stop it.
void join_groups(const std::vector<std::string>& files) {
  for (const std::string& file : files) {
    const int fd = ::open(file.c_str(), O_WRONLY | O_CLOEXEC);
    if (fd < 0) continue;
    [[maybe_unused]] const ssize_t n = ::write(fd, "0", 1);
    ::close(fd);
  }
}

void mask_signals(bool blocked) {
  sigset_t mask;
  blocked ? ::sigfillset(&mask) : ::sigemptyset(&mask);
  ::sigprocmask(SIG_SETMASK, &mask, nullptr);
}

void reset_signal_actions() {
  for (int signal = 1; signal < NSIG; ++signal) ::signal(signal, SIG_DFL);
  ::signal(SIGPIPE, SIG_IGN);  // a log that nobody reads ends no job
}

/// Only a limit of one byte keeps a body's memory from a program that collects cores (core(5)), and
/// sudo leaves a hard one of 0. In a container even root may not raise it.
void allow_least_core_limit() {
  constexpr rlimit kOneByte{0, 1};
  rlimit limit{};
  if (::getrlimit(RLIMIT_CORE, &limit) == 0 && limit.rlim_max == 0)
    ::setrlimit(RLIMIT_CORE, &kOneByte);
}

[[noreturn]] void run_child(const Launch& launch, char* const* arguments, char* const* environment,
                            int socket, int pipe, int program) {
  mask_signals(true);
  ::setsid();
  join_groups(launch.join);
  drop_daemon_priority();
  allow_least_core_limit();
  const int null = ::open("/dev/null", O_RDONLY);
  if (null < 0 || ::dup2(null, STDIN_FILENO) < 0) give_up(pipe, "/dev/null", errno);
  if (const Status taken = launch.take_identity(); !taken)
    give_up(pipe, taken.error().what.c_str(), taken.error().code);
  reset_signal_actions();
  mask_signals(launch.blocks_signals);
  // The descriptors that are still needed go to the places from 3 on.
  const int high_pipe = ::fcntl(pipe, F_DUPFD_CLOEXEC, 64);
  const int high_program = ::fcntl(program, F_DUPFD_CLOEXEC, 64);
  const int high_digests = ::fcntl(launch.digests, F_DUPFD_CLOEXEC, 64);
  const int high_orders = ::fcntl(launch.orders, F_DUPFD_CLOEXEC, 64);
  const int high_debug = ::fcntl(launch.debug_switch.get(), F_DUPFD_CLOEXEC, 64);
  if (high_pipe < 0 || high_program < 0 || ::dup2(socket, kSocketFd) < 0)
    give_up(pipe, "descriptors", errno);
  if (socket == kSocketFd) ::fcntl(kSocketFd, F_SETFD, 0);
  ::syscall(SYS_close_range, kSocketFd + 1, ~0U, CLOSE_RANGE_CLOEXEC);
  if (high_digests >= 0) ::dup2(high_digests, KnownDigests::kDescriptor);
  if (high_orders >= 0) ::dup2(high_orders, OrderTable::kDescriptor);
  if (high_debug >= 0) ::dup2(high_debug, DebugFollower::kDescriptor);
  ::execve(launch.program.c_str(), arguments, environment);
  // The directory may be closed to the child's user: then by the descriptor.
  if (errno == EACCES)
    ::syscall(SYS_execveat, high_program, "", arguments, environment, AT_EMPTY_PATH);
  give_up(high_pipe, "exec", errno);
}

Result<Spawned> start(const Launch& launch, SpawnWait wait = SpawnWait::kForExec) {
  DROVER_TRY(auto sockets, LocalSocket::pair());
  int pipe_fds[2];
  if (::pipe2(pipe_fds, O_CLOEXEC) < 0) return errno_error("pipe");
  OwnedFd reader(pipe_fds[0]);
  OwnedFd writer(pipe_fds[1]);
  OwnedFd program(::open(launch.program.c_str(), O_PATH | O_CLOEXEC));
  if (!program) return errno_error(launch.program);
  const std::vector<char*> arguments = exec_pointers(launch.arguments);
  const std::vector<char*> environment = exec_pointers(launch.environment);

  const pid_t pid = ::fork();
  if (pid < 0) return errno_error("fork");
  if (pid == 0)
    run_child(launch, arguments.data(), environment.data(), sockets.second.fd(), writer.get(),
              program.get());
  if (wait == SpawnWait::kNone) return Spawned{pid, std::move(sockets.first)};
  writer.reset();
  ChildError error;
  ssize_t n;
  while ((n = ::read(reader.get(), &error, sizeof error)) < 0 && errno == EINTR) {
  }
  if (n == 0) return Spawned{pid, std::move(sockets.first)};  // closed by exec
  ::waitpid(pid, nullptr, 0);
  error.step[sizeof error.step - 1] = 0;
  return Error{error.code, launch.program + ": " + error.step};
}

struct Ids {
  uid_t uid = 0;
  gid_t gid = 0;
};

/// Becomes an ordinary user: what root could do goes with its uid.
Status become(Ids user) {
  if (!is_personal_daemon()) {
    if (::setgroups(0, nullptr) < 0) return errno_error("setgroups");
    if (::setresgid(user.gid, user.gid, user.gid) < 0) return errno_error("setresgid");
    if (::setresuid(user.uid, user.uid, user.uid) < 0) return errno_error("setresuid");
  }
  if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0) return errno_error("PR_SET_NO_NEW_PRIVS");
  return {};
}

/// Becomes the deputies' user, keeping these capabilities through exec (capabilities(7),
/// "Ambient capability set").
Status become_deputy(Ids user, std::span<const int> capabilities) {
  if (is_personal_daemon()) return become(user);
  if (::prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0) < 0) return errno_error("PR_SET_KEEPCAPS");
  DROVER_CHECK(become(user));
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  __user_cap_data_struct data[2] = {};
  // A unit of the administrator's own may not grant the last one: a deputy can do without.
  if (::prctl(PR_CAPBSET_READ, capabilities.back(), 0, 0, 0) != 1)
    capabilities = capabilities.first(capabilities.size() - 1);
  for (const int capability : capabilities) {
    auto& word = data[CAP_TO_INDEX(capability)];
    word.effective = word.inheritable = word.permitted |= CAP_TO_MASK(capability);
  }
  if (::syscall(SYS_capset, &header, data) < 0) return errno_error("capset");
  for (const int capability : capabilities)
    if (::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability, 0, 0) < 0)
      return errno_error("PR_CAP_AMBIENT_RAISE");
  return {};
}

/// Children inherit it. Written with CAP_SYS_RESOURCE, it is also the least that they can set
/// (the kernel's filesystems/proc.rst); and a body has no way to this node's /proc.
Status become_first_oom_victim() { return write_kernel_file("/proc/self/oom_score_adj", "1000"); }

/// For a guest supervisor or task-host of a personal cluster.
Status become_personal_guest(bool yields) {
  // Until then the files in /proc/self are root's. Others of its user could look into this copy of
  // migrated meanwhile, as they could have read the keys.
  ::prctl(PR_SET_DUMPABLE, 1, 0, 0, 0);
  DROVER_CHECK(become_first_oom_victim());
  if (yields) yield_to_owner();
  DROVER_CHECK(enter_own_user_namespace());
  ::prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
  return {};
}

Launch launch_of(const SpawnSettings& settings, const char* name) {
  Launch launch;
  launch.program = settings.program_directory + "/" + name;
  launch.arguments = {name};
  launch.environment = child_environment(settings);
  return launch;
}

/// None if it cannot be opened: a program does without.
OwnedFd open_debug_switch(const SpawnSettings& settings) {
  return OwnedFd(::open(settings.debug_switch.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
}

Result<Ids> deputy_ids(const SpawnSettings& settings) {
  if (is_personal_daemon()) return Ids{::geteuid(), ::getegid()};
  errno = 0;
  const passwd* user = ::getpwnam(settings.deputy_user.c_str());
  if (user == nullptr)
    return Error{errno, "deputy-user " + settings.deputy_user + ": no such user"};
  return Ids{user->pw_uid, user->pw_gid};
}

/// A directory of that user's alone. One that is there already is left as it is.
Status make_directory_of(Ids user, const std::string& directory) {
  std::error_code error;
  std::filesystem::create_directories(std::filesystem::path(directory).parent_path(), error);
  if (::mkdir(directory.c_str(), 0700) < 0)
    return errno == EEXIST ? Status{} : Status(errno_error("mkdir " + directory));
  if (::chown(directory.c_str(), user.uid, user.gid) < 0) return errno_error("chown " + directory);
  return {};
}

std::vector<id_t> file_system_ids(pid_t pid) {
  constexpr std::size_t kOfFileSystem = 3;  // proc_pid_status(5)
  const auto status = ProcStatus::read(pid);
  if (!status) return {};
  std::vector<id_t> ids;
  for (const char* name : {"Uid", "Gid"})
    ids.push_back(static_cast<id_t>(status->decimal(name, kOfFileSystem).value_or(~0U)));
  for (std::size_t i = 0; const auto group = status->decimal("Groups", i); ++i)
    ids.push_back(static_cast<id_t>(*group));
  return ids;
}

}  // namespace

Result<std::string> own_program_directory() {
  std::array<char, 4096> path{};
  const ssize_t size = ::readlink("/proc/self/exe", path.data(), path.size() - 1);
  if (size < 0) return errno_error("/proc/self/exe");
  const std::string program(path.data(), static_cast<std::size_t>(size));
  return program.substr(0, program.rfind('/'));
}

Result<Spawned> spawn_deputy(const SpawnSettings& settings, pid_t job, const OwnedFd& digests,
                             const OwnedFd& orders, SpawnWait wait) {
  DROVER_TRY(const Ids user, deputy_ids(settings));
  Launch launch = launch_of(settings, "deputy");
  launch.arguments.push_back(settings.node);
  for (const id_t id : file_system_ids(job)) launch.arguments.push_back(std::to_string(id));
  launch.digests = digests.get();
  launch.orders = orders.get();
  launch.debug_switch = open_debug_switch(settings);
  launch.join = deputy_join_files(job);
  launch.blocks_signals = true;
  const int nice = ServingNiceness::due(::getpriority(PRIO_PROCESS, static_cast<id_t>(job)), 0);
  launch.take_identity = [user, nice] {
    ::setpriority(PRIO_PROCESS, 0, nice);
    return become_deputy(user, kDeputyCapabilities);
  };
  return start(launch, wait);
}

Result<Spawned> spawn_seccomp_reader(const SpawnSettings& settings, pid_t process) {
  DROVER_TRY(const Ids user, deputy_ids(settings));
  Launch launch = launch_of(settings, "seccomp-reader");
  launch.arguments.push_back(std::to_string(process));
  launch.blocks_signals = true;
  launch.take_identity = [user] {
    ::setpriority(PRIO_PROCESS, 0, PRIO_MIN);  // the process is stopped meanwhile
    return become_deputy(user, kReaderCapabilities);
  };
  return start(launch, SpawnWait::kNone);
}

Result<Spawned> spawn_process_holder(const SpawnSettings& settings) {
  DROVER_TRY(const Ids user, deputy_ids(settings));
  Launch launch = launch_of(settings, kProcessHolder);
  launch.join = helper_join_files();
  launch.blocks_signals = true;
  launch.take_identity = [user] {
    // The processes that it is to stop have all CPUs, and fill memory while it waits for one. A
    // control group may have no real-time budget.
    constexpr sched_param kLowestRealTime{.sched_priority = 1};
    if (::sched_setscheduler(0, SCHED_FIFO, &kLowestRealTime) < 0)
      ::setpriority(PRIO_PROCESS, 0, PRIO_MIN);
    return become_deputy(user, kDeputyCapabilities);
  };
  return start(launch, SpawnWait::kNone);
}

Result<Spawned> spawn_guest(const SpawnSettings& settings, uid_t outer_uid,
                            const std::vector<std::string>& join, SpawnWait wait) {
  Launch launch = launch_of(settings, "guest");
  launch.join = join;
  launch.debug_switch = open_debug_switch(settings);
  launch.arguments.push_back(settings.guest_root);
  launch.take_identity = [outer_uid, root = settings.guest_root,
                          yields = settings.guests_yield]() -> Status {
    const bool is_personal = is_personal_daemon();
    DROVER_CHECK(is_personal ? become_personal_guest(yields) : become_first_oom_victim());
    DROVER_CHECK(make_guest_root(root));
    return is_personal ? Status{} : enter_guest_identity(outer_uid);
  };
  return start(launch, wait);
}

Result<Spawned> spawn_task_host(const SpawnSettings& settings,
                                const std::vector<std::string>& join) {
  Launch launch = launch_of(settings, "task-host");
  launch.join = join;
  launch.arguments.push_back(settings.guest_root);
  launch.take_identity = [yields = settings.guests_yield] {
    return is_personal_daemon() ? become_personal_guest(yields) : become_first_oom_victim();
  };
  return start(launch);
}

Result<Spawned> spawn_taskd(const SpawnSettings& settings, const std::string& run_dir,
                            const std::string& state_dir) {
  Launch launch = launch_of(settings, "taskd");
  launch.join = helper_join_files();
  launch.arguments.push_back(run_dir);
  launch.arguments.push_back(state_dir);
  launch.take_identity = [] { return Status{}; };
  return start(launch);
}

Result<Spawned> spawn_checkpointer(const SpawnSettings& settings) {
  Launch launch = launch_of(settings, "checkpointer");
  launch.blocks_signals = true;
  launch.take_identity = [] { return Status{}; };
  return start(launch);
}

Status make_deputies_directory(const SpawnSettings& settings, const std::string& directory) {
  DROVER_TRY(const Ids user, deputy_ids(settings));
  return make_directory_of(user, directory);
}

Status make_deputies_file(const SpawnSettings& settings, const std::string& path) {
  DROVER_TRY(const Ids user, deputy_ids(settings));
  const OwnedFd file(::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  if (!file || ::fchown(file.get(), user.uid, user.gid) != 0) return errno_error(path);
  return {};
}

Result<Spawned> spawn_content_lender(const SpawnSettings& settings, uid_t uid) {
  Launch launch = launch_of(settings, "contentd");
  launch.arguments.emplace_back("--lend");
  launch.take_identity = [uid] { return become({uid, uid}); };
  return start(launch, SpawnWait::kNone);
}

Result<Spawned> spawn_content_keeper(const SpawnSettings& settings, const std::string& directory,
                                     std::uint64_t limit_bytes, bool offers_own_files) {
  DROVER_TRY(const Ids user, deputy_ids(settings));
  DROVER_CHECK(make_directory_of(user, directory));  // it may have been removed meanwhile
  Launch launch = launch_of(settings, "contentd");
  launch.arguments.push_back(directory);
  launch.arguments.push_back(std::to_string(limit_bytes));
  if (offers_own_files) launch.arguments.emplace_back("--own-files");
  launch.take_identity = [user] { return become(user); };
  return start(launch);
}

}  // namespace drover

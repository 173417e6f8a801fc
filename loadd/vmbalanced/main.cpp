// vmbalanced: the daemon that balances virtual machines between hosts.
#include <fcntl.h>
#include <sys/file.h>

#include <cstdio>
#include <cstdlib>

#include "common/crash_report.h"
#include "common/durable_file.h"
#include "common/foreign_words.h"
#include "common/inherited_signals.h"
#include "common/log.h"
#include "loadd/vmbalanced/settings_check.h"
#include "loadd/vmbalanced/vm_daemon.h"

#if defined(__SANITIZE_THREAD__)
// libvirt uses GLib and libxml2. They synchronize threads with futexes and flags, which
// ThreadSanitizer cannot see in code built without it. Only their own accesses are left out.
extern "C" const char* __tsan_default_suppressions() {
  return "called_from_lib:libglib-2.0.so\ncalled_from_lib:libxml2.so\n";
}
#endif

namespace drover {
namespace {

Result<OwnedFd> become_only_instance(const std::string& run_dir) {
  DROVER_CHECK(make_directories(run_dir, 0755));
  const std::string path = run_dir + "/vmbalanced.lock";
  OwnedFd lock(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!lock) return errno_error(path);
  if (::flock(lock.get(), LOCK_EX | LOCK_NB) < 0) return refusal("already running on this node");
  return lock;
}

Result<VmMoveLog> open_move_log(const VmSettings& settings) {
  return VmMoveLog::open(settings.state_dir + "/vm-moves");
}

Status check_and_exit(const Options& options) {
  DROVER_TRY(const VmSettings settings, vm_settings(options));
  if (settings.mode == VmSettings::Mode::kOff) return {};
  DROVER_CHECK(open_move_log(settings));
  ::unsetenv("SSH_AUTH_SOCK");  // the service has no agent
  ::signal(SIGPIPE, SIG_IGN);
  DROVER_CHECK(libvirt::initialize());
  const std::vector<std::string> faults = check_vm_settings(settings);
  for (const std::string& fault : faults) std::puts(plain_words(fault).c_str());
  std::fflush(stdout);
  std::_Exit(faults.empty() ? 0 : 1);  // threads may be blocked in libvirt
}

Status serve(const Options& options) {
  DROVER_TRY(const VmSettings settings, vm_settings(options));
  DROVER_TRY(const LogLevel level, parse_log_level(options.text("log-level")));
  log_init("vmbalanced", level);
  log_set_node(settings.node);
  if (settings.mode == VmSettings::Mode::kOff) {
    log_info("exiting: vm-balancing is off");
    return {};
  }
  DROVER_TRY(const OwnedFd lock, become_only_instance(settings.run_dir));
  DROVER_TRY(VmMoveLog log, open_move_log(settings));
  const sigset_t stop_signals = signal_set({SIGTERM, SIGINT, SIGHUP});
  reset_inherited_signals(stop_signals);
  ::signal(SIGPIPE, SIG_IGN);
  DROVER_CHECK(libvirt::initialize());
  VmDaemon daemon(settings, std::move(log));
  daemon.run(stop_signals);
  std::_Exit(0);  // threads may be blocked in libvirt
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  drover::Options options = drover::vm_options();
  options.parse_or_exit(argc, argv);
  const drover::Status served =
      options.yes("check") ? drover::check_and_exit(options) : drover::serve(options);
  if (served) return 0;
  std::fprintf(stderr, "vmbalanced: %s\n", drover::plain_words(served.error().message()).c_str());
  return 1;
}

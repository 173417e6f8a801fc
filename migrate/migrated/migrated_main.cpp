// migrated: the daemon that owns this node's jobs and guests.
#include <sys/prctl.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>

#include "common/crash_report.h"
#include "common/daemon_priority.h"
#include "common/inherited_signals.h"
#include "common/local/vm_hosts.h"
#include "common/log.h"
#include "migrate/migrated/daemon.h"

namespace drover {
namespace {

int fail(const Error& why) {
  std::fprintf(stderr, "migrated: %s\n", why.message().c_str());
  return 1;
}

int run(int argc, char** argv) {
  Options options = daemon_options();
  options.parse_or_exit(argc, argv);
  const auto level = parse_log_level(options.text("log-level"));
  if (!level) {
    std::fprintf(stderr, "migrated: log-level: %s\n", level.error().message().c_str());
    return 2;
  }
  auto settings = daemon_settings(options);
  if (!settings) return fail(settings.error());
  // Nobody restarts this daemon for the settings of vmbalanced.
  settings->balances_vms = [&] {
    Options now = daemon_options();
    return balances_vms(now.parse(argc, argv) ? now : options);
  };
  log_init("migrated", *level);
  log_set_node(settings->node);
  // For the steps of its own that tests make fail.
  if (!settings->spawn.fault.empty()) ::setenv("DROVER_FAULT", settings->spawn.fault.c_str(), 1);

  take_daemon_priority();
  // Before any thread is started: all threads are to leave these to the loop.
  reset_inherited_signals(signal_set({SIGTERM, SIGINT, SIGHUP, SIGCHLD}));
  ::signal(SIGPIPE, SIG_IGN);
  // The node's keys are in this memory.
  ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);

  auto daemon = Daemon::open(*settings);
  if (!daemon) return fail(daemon.error());
  const Status ran = (*daemon)->run();
  return ran ? 0 : fail(ran.error());
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}

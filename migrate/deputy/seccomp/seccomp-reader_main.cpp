// seccomp-reader PID: sends the seccomp filters of a process over the socket that is descriptor 3.
// Started by migrated, not by people.
#include <sys/prctl.h>

#include "common/crash_report.h"
#include "common/text.h"
#include "common/version.h"
#include "migrate/deputy/seccomp/read_filters.h"

int main(int argc, char** argv) {
  drover::report_crashes();
  drover::block_outside_signals();
  constexpr int kToDeputy = 3;
  if (drover::answer_version("seccomp-reader", argc, argv)) return 0;
  prctl(PR_SET_DUMPABLE, 0);
  const auto pid = argc == 2 ? drover::parse_number<pid_t>(argv[1]) : std::nullopt;
  if (!pid) return 2;
  return drover::send_filters_of(*pid, drover::LocalSocket(drover::OwnedFd(kToDeputy))) ? 0 : 1;
}

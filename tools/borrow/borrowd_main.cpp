// borrowd: runs one node of a personal cluster (docs/personal-clusters.md). At home it is started
// by mosctl or job-parent, with a socket as descriptor 3, and on a host by bootstrap.sh; not by
// people.
#include <sys/prctl.h>
#include <sys/stat.h>

#include <iostream>

#include "common/crash_report.h"
#include "common/inherited_signals.h"
#include "common/log.h"
#include "common/process/time/short_slice.h"
#include "common/text.h"
#include "common/version.h"
#include "migrate/tasks/task.h"
#include "tools/borrow/home_agent.h"
#include "tools/borrow/host_agent.h"

int main(int argc, char** argv) {
  drover::report_crashes();
  using namespace drover;
  if (answer_version("borrowd", argc, argv)) return 0;
  const std::vector<std::string> words(argv + 1, argv + argc);
  const bool is_home = words.size() == 2 && words[0] == "home";
  if (!is_home && (words.size() != 3 || words[0] != "host")) {
    std::cerr << "borrowd: internal program, started by mosrun --hosts and mosctl borrow\n";
    return 2;
  }
  log_init("borrowd", LogLevel::kInfo);
  reset_inherited_signals(signal_set({}));
  ::signal(SIGPIPE, SIG_IGN);
  ::umask(S_IRWXG | S_IRWXO);
  ::prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);  // the keys are in this memory
  ask_for_short_slice();                 // every relayed call waits for it
  tasks::allow_many_descriptors();
  constexpr int kStarter = 3;
  const Status ran = is_home
                         ? borrow::run_home(LocalSocket(OwnedFd(kStarter)), words[1] == "lasting")
                         : borrow::run_host(parse_number<std::uint16_t>(words[1]).value_or(0),
                                            borrow::parse_time_left(words[2]));
  if (!ran) std::cerr << "borrowd: " << ran.error().message() << "\n";
  return ran ? 0 : 1;
}

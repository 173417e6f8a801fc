// guest: hosts one body. Started by migrated with its socket as descriptor 3 and the node's
// debug switch as descriptor 5; not by people.
#include <ctime>
#include <iostream>

#include "common/crash_report.h"
#include "common/fault.h"
#include "common/log.h"
#include "common/process/time/short_slice.h"
#include "common/version.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/guest/states/guest.h"
#include "migrate/heap_reuse.h"

int main(int argc, char** argv) {
  if (drover::answer_version("guest", argc, argv)) return 0;
  if (argc > 1 && std::string_view(argv[1]) == "--list-fault-points") {
    for (const auto point : drover::kFaultPoints) std::cout << point << '\n';
    return 0;
  }
  if (argc != 2) {
    std::cerr << "guest: internal program, started by migrated as: guest DIRECTORY\n";
    return 2;
  }
  auto debug = drover::DebugFollower::inherited();
  drover::log_init("guest", drover::LogLevel::kInfo);
  tzset();  // its log has the node's time, whose zone is in a file
  constexpr int kControl = 3;
  auto sandbox = drover::Sandbox::start();  // first: it is a copy of this process
  drover::ask_for_short_slice();            // only now: its body is not to inherit that
  drover::report_crashes();
  drover::reuse_freed_memory();
  drover::LinkClock clock;
  drover::Guest guest(std::move(sandbox), drover::LocalSocket(drover::OwnedFd(kControl)), argv[1],
                      std::move(debug), clock);
  return guest.run();
}

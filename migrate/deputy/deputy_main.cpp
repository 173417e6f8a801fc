// deputy: holds one process that is away. Started by migrated with its socket as descriptor 3,
// the node's known digests as descriptor 4, its debug switch as descriptor 5, its lookup orders as
// descriptor 6 and the home node's name as its argument; not by people.
#include <sys/prctl.h>

#include <iostream>

#include "common/fault.h"
#include "common/log.h"
#include "common/version.h"
#include "migrate/deputy/deputy.h"
#include "migrate/warm_up.h"

int main(int argc, char** argv) {
  if (drover::answer_version("deputy", argc, argv)) return 0;
  if (argc > 1 && std::string_view(argv[1]) == "--list-fault-points") {
    for (const auto point : drover::kFaultPoints) std::cout << point << '\n';
    return 0;
  }
  if (argc > 1 && std::string_view(argv[1]) == "--list-transitions") {
    std::cout << drover::DeputyState::transitions();
    return 0;
  }
  // First: an older migrated gives none, and the number would soon be another file's.
  drover::Deputy::Node home{
      argc > 1 ? argv[1] : "home",
      drover::KnownDigests{drover::OwnedFd{drover::KnownDigests::kDescriptor}},
      drover::OrderTable{drover::OwnedFd{drover::OrderTable::kDescriptor}},
      drover::DebugFollower::inherited()};
  drover::HomeLookAhead::make_room_for_files();
  drover::log_init("deputy", drover::LogLevel::kInfo);
  prctl(PR_SET_DUMPABLE, 0);
  constexpr int kControl = 3;
  drover::reuse_freed_memory();
  drover::warm_up_tls(kControl, drover::ChannelRole::kDialler);
  drover::LinkClock clock;
  drover::Deputy deputy(drover::LocalSocket(drover::OwnedFd(kControl)), std::move(home), clock);
  return deputy.run();
}

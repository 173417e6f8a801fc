// deputy: holds one process while that is away. Started by migrated with its socket as
// descriptor 3, the node's known digests as descriptor 4, its debug switch as descriptor 5, its
// lookup orders as descriptor 6 and as its arguments the home node's name and the IDs for its user
// thread; not by people.
#include <fcntl.h>
#include <sys/prctl.h>

#include <iostream>

#include "common/crash_report.h"
#include "common/fault.h"
#include "common/log.h"
#include "common/privileges.h"
#include "common/process/proc_stat.h"
#include "common/process/time/short_slice.h"
#include "common/process/user_thread.h"
#include "common/text.h"
#include "common/version.h"
#include "migrate/deputy/states/deputy.h"
#include "migrate/heap_reuse.h"

namespace drover {
namespace {

constexpr int kControl = 3;

int serve(const std::string& home, const std::vector<id_t>& ids) {
  // This comes first, since the number of one that migrated could not open would soon be another
  // file's.
  const auto inherit = [](int fd) { return OwnedFd(fcntl(fd, F_GETFD) < 0 ? -1 : fd); };
  OwnedFd digests = inherit(KnownDigests::kDescriptor), orders = inherit(OrderTable::kDescriptor),
          debug = inherit(DebugFollower::kDescriptor);
  HomeLookAhead::make_room_for_files();
  log_init("deputy", LogLevel::kInfo);
  block_outside_signals();  // before the user thread starts, which inherits that
  reuse_freed_memory();
  ask_for_short_slice();
  if (const Status started = user_thread::start(ids); !started) {
    log_error("{}", started.error().message());
    return 1;
  }
  // Without root, the next migrated can take back its socket only if it may trace this process.
  // Under Yama it may as a child of the same borrowd.
  if (may_trace_all())
    prctl(PR_SET_DUMPABLE, 0);
  else if (const auto migrated = ProcStat::read(getppid()))
    prctl(PR_SET_PTRACER, (*migrated)[ProcStat::kParent], 0, 0, 0);
  LinkClock clock;
  return Deputy(LocalSocket(OwnedFd(kControl)),
                {home, KnownDigests(std::move(digests)), OrderTable(std::move(orders)),
                 DebugFollower(std::move(debug))},
                clock)
      .run();
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  if (drover::answer_version("deputy", argc, argv)) return 0;
  if (argc > 1 && std::string_view(argv[1]) == "--list-fault-points") {
    for (const auto point : drover::kFaultPoints) std::cout << point << '\n';
    return 0;
  }
  if (argc > 1 && std::string_view(argv[1]) == "--list-transitions") {
    std::cout << drover::DeputyState::transitions();
    return 0;
  }
  std::vector<id_t> ids;
  for (int i = 2; i < argc; ++i) ids.push_back(drover::parse_number<id_t>(argv[i]).value_or(~0U));
  return drover::serve(argc > 1 ? argv[1] : "home", ids);
}

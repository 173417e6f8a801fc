// process-holder: keeps the processes stopped that migrated names over the socket that is
// descriptor
// 3. Started by migrated, not by people.
#include <sys/prctl.h>

#include "common/crash_report.h"
#include "common/version.h"
#include "migrate/deputy/waiting/holder.h"
#include "migrate/process_holder.h"

int main(int argc, char** argv) {
  drover::report_crashes();
  drover::block_outside_signals();
  constexpr int kToMigrated = 3;
  if (drover::answer_version(drover::kProcessHolder, argc, argv)) return 0;
  prctl(PR_SET_DUMPABLE, 0);
  return drover::serve_as_holder(drover::LocalSocket(drover::OwnedFd(kToMigrated)));
}

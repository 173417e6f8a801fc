#include "migrate/migrated/moves/spool_keeper.h"

#include <linux/capability.h>
#include <sys/fsuid.h>
#include <sys/stat.h>

#include <condition_variable>
#include <mutex>

#include "migrate/checkpoint/rights/capabilities.h"
#include "migrate/deputy/protection/spool_directory.h"

namespace drover {
namespace {

void keep_spool(const std::stop_token& stop, const SpoolDirectory& spool) {
  using Clock = std::chrono::steady_clock;
  constexpr std::chrono::milliseconds kShortestPause{2}, kShortestWhileEmpty{250};
  constexpr std::chrono::seconds kBetweenOrphanChecks{2};
  // This thread may change only what the deputies may, and find what they do.
  struct stat directory {};
  if (stat(spool.path().c_str(), &directory) != 0) return;
  setfsuid(directory.st_uid);
  const checkpoint::RaisedCapability search(CAP_DAC_READ_SEARCH);

  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any stopped;
  bool is_used = false;
  for (Clock::time_point checked_at; !stop.stop_requested();) {
    if (!is_used || Clock::now() - checked_at >= kBetweenOrphanChecks) {
      is_used = spool.remove_orphans();
      checked_at = Clock::now();
    }
    const auto pause = std::max(spool.give_way(), is_used ? kShortestPause : kShortestWhileEmpty);
    stopped.wait_for(lock, stop, pause, [] { return false; });
  }
}

}  // namespace

std::jthread start_spool_keeper(const DaemonSettings& settings) {
  if (!settings.no_spool_why.empty()) return {};
  return std::jthread(keep_spool, SpoolDirectory(settings.spool_dir, settings.spool_bytes));
}

}  // namespace drover

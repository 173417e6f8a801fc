// The migrations of VMs that this node has ordered or seen. They are stored, so that a restart
// neither repeats one that has failed nor forgets one that is under way.
#pragma once

#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/vms/host_view.h"

namespace drover {

class VmMoveLog {
 public:
  static constexpr int kMostMoves = 1000;

  /// A file that is missing is an empty log.
  static Result<VmMoveLog> open(const std::string& path);

  const local::VmHistory& history() const { return history_; }
  void begin(const local::VmMove& move);
  /// Of the one that is under way.
  void end(const Status& outcome);
  /// Adds the VMs that have changed their hosts by somebody else's order.
  void observe(const std::vector<HostView>& hosts);

 private:
  /// Hosts are sampled at different moments, so a VM may be missed between two.
  static constexpr int kMostMisses = 3;

  struct Sighting {
    std::string host;
    int age = 0;  ///< in calls of observe()
  };

  explicit VmMoveLog(std::string path) : path_(std::move(path)) {}
  void append(local::VmMove move);
  void save() const;

  std::string path_;
  local::VmHistory history_;
  std::unordered_map<std::string, Sighting> last_seen_;  // by UUID
};

}  // namespace drover

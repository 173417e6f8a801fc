// The CPUs of the cluster's nodes as this one has last heard of them, whether they are up or not:
// a job that starts while the oldest machine is off is to be able to go there tomorrow.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "common/cluster/membership.h"
#include "common/cpu/profile.h"
#include "common/result.h"

namespace drover {

/// In the state directory: a line for each node, its name and its CpuProfile in Base64.
inline constexpr char kCpusFile[] = "/cpus";

class ClusterCpus {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;
  /// A user, a command, and the number of the level that it was started at.
  using Program = std::tuple<uid_t, std::string, std::uint32_t>;

  /// For so long a program is kept from nodes that lack an instruction of its. Not for good: all
  /// scripts of an interpreter have one name.
  static constexpr std::chrono::hours kKeptAway{1};
  static constexpr std::size_t kMostPrograms = 1000;

  /// Lines of the file that cannot be read are left out: loadd tells of all nodes again.
  ClusterCpus(const CpuProfile& own, std::string path);

  const CpuProfile& own() const { return own_; }
  /// Takes news of members, and forgets nodes that are none. It is in force even if it cannot be
  /// saved, which is the error.
  Status note(const std::map<std::string, CpuProfile>& news, const Membership& members);

  /// What a job starts with that may go to the members in `zones`. `wanted`: as mosrun --cpu has
  /// it, or empty.
  Result<JobCpu> for_job(const std::string& wanted, const Membership& members,
                         const std::vector<std::string>& zones) const;

  /// A process has come home from `node` for an instruction.
  void note_fault(const Program& program, const std::string& node, TimePoint now);
  /// The nodes that lack all that such a node has lacked.
  std::vector<std::string> unfit_nodes(const Program& program, TimePoint now) const;

 private:
  struct Faults {
    std::vector<CpuFeatures> lacked;
    TimePoint last;
  };

  Status save() const;

  CpuProfile own_;
  std::string path_;
  std::map<std::string, CpuProfile> nodes_;
  bool is_saved_ = true;
  std::map<Program, Faults> faults_;
};

}  // namespace drover

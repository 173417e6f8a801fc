// The CPU time that a job has used at home, by the reason why it was used there.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "common/local/local.pb.h"

namespace drover {

class HomeStays {
 public:
  /// Reasons that differ only in their figures, or in the details at their end, are one.
  /// `command` may be empty.
  void add(const std::string& why, const std::string& command, std::uint64_t cpu_ns);
  /// The few that matter of `home_ns`, the largest first. Each names a command if that has most of
  /// it.
  std::vector<local::JobReport::Stay> largest(std::uint64_t home_ns) const;

 private:
  struct Reason {
    std::string why;
    std::uint64_t cpu_ns = 0;
    std::map<std::string, std::uint64_t> commands;
  };
  std::map<std::string, Reason> reasons_;
};

}  // namespace drover

// CPU time by reason, for a job's report. Reasons with the same code are one.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "common/reason.h"

namespace drover {

class ReasonTally {
 public:
  /// `command` may be empty.
  void add(const Why& why, const std::string& command, double cpu_s);
  /// A sum may be negative for a while, since CPU time is told late.
  void subtract(Reason reason, double cpu_s) { sums_[reason].cpu_s -= cpu_s; }
  double cpu_s(Reason reason) const;

  /// Those with a positive sum, the largest first. Each has the words that account for most of its
  /// time, with their latest figures, and names a command if that has over half of it.
  std::vector<local::JobReport::Stay> sorted() const;

 private:
  struct Wording {
    std::string latest;
    double cpu_s = 0;
  };
  struct Sum {
    std::map<std::string, Wording> wordings;  ///< by the words without their digits
    double cpu_s = 0;
    double added_s = 0;
    std::map<std::string, double> commands;
  };
  std::map<Reason, Sum> sums_;
};

}  // namespace drover

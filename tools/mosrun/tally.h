// How the commands of a file have fared: for the progress line, and the summary at the end.
#pragma once

#include <chrono>
#include <cstddef>
#include <map>
#include <optional>
#include <string>

#include "common/local/local.pb.h"
#include "tools/mosrun/outcome.h"

namespace drover::mosrun {

class Tally {
 public:
  /// So many of each kind are listed; the others are counted.
  static constexpr std::size_t kMostListed = 1000;

  /// `total`: how many are to be run; nothing for a pipe.
  explicit Tally(std::optional<std::size_t> total) : total_(total) {}

  void add(const Outcome& outcome);
  bool all_succeeded() const { return succeeded_ == ended_; }

  std::string progress(std::size_t running, std::chrono::seconds elapsed) const;
  /// The same figures for mosps.
  local::Sweep state(std::size_t running, std::chrono::seconds elapsed) const;
  /// Lines for standard error; none if all have succeeded. `unread_from`: the line from which on
  /// nothing was started, if the run has ended early.
  std::string summary(std::optional<std::size_t> unread_from) const;

 private:
  struct Group {
    std::size_t count = 0;
    std::map<std::size_t, std::string> listed;  ///< by line
  };

  std::optional<std::chrono::seconds> time_left(std::chrono::seconds elapsed) const;

  std::optional<std::size_t> total_;
  std::size_t ended_ = 0;
  std::size_t succeeded_ = 0;
  std::map<Outcome::Kind, Group> groups_;  // of those that have not
};

}  // namespace drover::mosrun

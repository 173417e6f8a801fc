// mosrun --group and --keep-order: what commands print is collected in temporary files, and passed
// on in one piece when they have ended.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <string>
#include <utility>

#include "common/owned_fd.h"
#include "common/result.h"
#include "tools/mosrun/files.h"
#include "tools/mosrun/outcome.h"

namespace drover::mosrun {

/// Standard output and standard error of one command; neither if they are not collected.
struct Collected {
  OwnedFd out;
  OwnedFd err;

  static Result<Collected> make();
  /// In named files, which a checkpoint can refer to. With `goes_on` what they hold stays.
  static Result<Collected> in_files(const std::string& out, const std::string& err, bool goes_on,
                                    mode_t mode);
};

/// Passes on the output of commands that have ended, and only then their outcomes: a command is not
/// logged as done before its output is out.
class OutputQueue {
 public:
  using Passed = std::function<Status(const Outcome&)>;

  /// So many may wait for an earlier command; then no more are to be started.
  static constexpr std::size_t kMostHeld = 100'000;

  OutputQueue(bool keep_order, Passed passed, AwaitRoom await_room)
      : keep_order_(keep_order), passed_(std::move(passed)), await_room_(std::move(await_room)) {}

  /// `turn` counts the commands from 0, and each is added once. Of one that is not over, and
  /// so will be run again, only standard error is printed. After an error nothing more is passed
  /// on.
  Status add(std::size_t turn, Outcome outcome, const Collected& output);
  bool full() const { return held_.size() >= kMostHeld; }

 private:
  struct Held {
    Outcome outcome;
    Extent out;  // in the spool
    Extent err;
  };

  Status take(std::size_t turn, Outcome outcome, const Collected& output);
  Status pass(const Outcome& outcome, const OwnedFd& out, Extent of_out, const OwnedFd& err,
              Extent of_err);
  Result<Extent> spool(const OwnedFd& file, Extent extent);

  bool keep_order_;
  Passed passed_;
  AwaitRoom await_room_;
  Status broken_;
  std::size_t next_ = 0;
  std::map<std::size_t, Held> held_;
  OwnedFd spool_;  // one file for all that are held: descriptors are few
};

}  // namespace drover::mosrun

// The descriptors of a held process, of which the agent has copies. Nothing is read from them or
// written to them before the commit.
#pragma once

#include <deque>
#include <vector>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class InheritedStreams {
 public:
  /// Adds them to `start`, which outlives this. `numbers`: that the process has for `fds`.
  static Result<InheritedStreams> describe(std::vector<OwnedFd> fds, std::span<const int> numbers,
                                           wire::Start& start);

  /// Whether the input that the task has consumed is still next, and its output is still read.
  MaybeDiscard check(const wire::Log& log, const wire::Outcome& outcome) const;
  Status consume_input(const wire::Outcome& outcome) const;
  /// Of an OUTPUT_FILE; else negative.
  int file_of(std::uint64_t stream) const;

  /// Does not wait for a reader: what is left, of bytes that must outlive it, waits for `flush`.
  Status print(std::uint64_t stream, std::string_view bytes);
  /// ECANCELED if it has to wait while `cancel` is readable.
  Status flush(int cancel);
  /// One line on the standard error of the process, after its output.
  void complain(const std::string& line, int cancel);

 private:
  explicit InheritedStreams(const wire::Start& start) : start_(&start) {}
  Status write_ready();

  const wire::Start* start_;
  std::vector<OwnedFd> fds_;  // by stream
  std::deque<std::pair<std::uint64_t, std::string_view>> unwritten_;
};

}  // namespace drover::tasks

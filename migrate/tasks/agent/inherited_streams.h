// The descriptors of a held process, of which the agent has copies. Nothing is read from them or
// written to them before the commit.
#pragma once

#include <vector>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class InheritedStreams {
 public:
  /// Adds them to `start`, which outlives this. `numbers`: that the process has for `fds`.
  static Result<InheritedStreams> describe(std::vector<OwnedFd> fds, std::span<const int> numbers,
                                           wire::Start& start);

  /// Whether a node has named only streams that exist, and take output.
  MaybeDiscard check_form(const wire::Log& log, const wire::Outcome& outcome) const;
  /// The same, and whether the input that the task has consumed is still next, what it has learned
  /// of its output files is still so, and its other output is still read. The last is left to
  /// OutputRoom if a discard would lose what a handler has saved.
  MaybeDiscard check(const wire::Log& log, const wire::Outcome& outcome) const;
  /// Only what it has learned of its output files.
  MaybeDiscard check_measured(const wire::Outcome& outcome) const;
  Status consume_input(const wire::Outcome& outcome) const;
  /// Whether that has anything to do.
  bool is_input_taken(const wire::Outcome& outcome) const;

  const wire::Stream& stream(std::uint64_t index) const {
    return start_->streams(static_cast<int>(index));
  }
  int fd_of(std::uint64_t index) const { return fds_[index].get(); }
  /// Of a pipe, socket or terminal: now, and when the task began.
  bool has_reader(std::uint64_t index) const;
  bool had_reader(std::uint64_t index) const { return had_reader_[index]; }
  /// The indices of the pipes, sockets and terminals that take output, whether or not it is read.
  std::vector<std::uint32_t> non_file_outputs() const;
  /// Its index, unless it is closed.
  std::optional<std::uint32_t> standard_error() const;

 private:
  explicit InheritedStreams(const wire::Start& start) : start_(&start) {}

  const wire::Start* start_;
  std::vector<OwnedFd> fds_;  // by stream, like the next
  std::vector<bool> had_reader_;
};

}  // namespace drover::tasks

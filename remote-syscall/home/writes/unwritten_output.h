// Collected writes that have failed at home, as on a disk that others have filled. The program has
// been told that they succeeded, so they are kept and tried again. Until then its writes to that
// descriptor fail, and its file gets no gap.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "remote-syscall/home/writes/background_writer.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

class UnwrittenOutput {
 public:
  /// In the order in which they were made.
  void add(std::vector<BackgroundWriter::Write> writes);
  /// All that are still of use. Those that fail again are to be added again.
  std::vector<BackgroundWriter::Write> take();
  /// The writes from `take` have been made or added again. Until then they count as missing.
  void note_tried() { being_tried_.clear(); }

  /// Whether a write has failed and not succeeded since, including one that is being retried.
  bool may_lack_bytes() const { return !writes_.empty() || !being_tried_.empty(); }
  /// Why bytes are missing, if any are. Writes that are being retried do not count.
  std::optional<Error> loss() const;
  /// The errno with which a call fails unexecuted because of that, or 0.
  int error_of(const CallRequest& request) const;
  /// What the program is told of a call that has come to `result`: close(2) closes, and then fails.
  std::int64_t result_of(const CallRequest& request, std::int64_t result);

 private:
  struct Failure {
    std::shared_ptr<WriteTarget> target;
    int error;
  };

  int error_on(std::uint64_t fd) const;
  void note_closed(unsigned first_fd, unsigned last_fd);

  std::vector<BackgroundWriter::Write> writes_;
  std::vector<Failure> being_tried_;
};

}  // namespace drover

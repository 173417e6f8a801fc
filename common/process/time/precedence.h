// Being run before others: what a program stands still for is not to wait for its turn among those
// that compute. For deputies and P, at home; guests may not, for there the node's own work comes
// first.
#pragma once

#include <sys/types.h>

#include <chrono>

namespace drover {

/// Has a thread run before the others of its control group for as long as this exists: its
/// niceness is lowered (setpriority(2)). Where the caller may not do that (CAP_SYS_NICE), the
/// thread gets a short slice instead (short_slice.h). If its policy has no niceness, nothing
/// changes.
class Precedence {
 public:
  static constexpr int kNice = -20;

  /// `tid`: 0 is the calling thread.
  explicit Precedence(pid_t tid);
  Precedence(Precedence&& other) noexcept;
  Precedence& operator=(Precedence&&) = delete;
  /// The niceness is again what it was, or what somebody else has said meanwhile.
  ~Precedence();

 private:
  pid_t tid_;
  int before_ = kNice;
  std::chrono::nanoseconds slice_before_{};
};

}  // namespace drover

// Takes parts from the cache of another node, which spares home's link
// (migrate/contentd/lending.h). Any thread may use it.
#pragma once

#include <atomic>

#include "common/net/secure_channel.h"
#include "migrate/tasks/host/part_store.h"

namespace drover::tasks {

class PartBorrower {
 public:
  using Dial = std::function<Result<SecureChannel>()>;
  /// Gets the verified part, or nothing.
  using Done = std::function<void(std::optional<std::string>)>;

  /// Once, before anything is borrowed. It is called for the first part.
  void reach_lender_by(Dial dial);
  /// Does not wait. False, and `done` is not called, if there is no lender.
  bool borrow(const KeyedPart& part, Done done);

 private:
  static constexpr std::size_t kMostWaitingParts = 4096;

  Result<std::optional<std::string>> take(const KeyedPart& part);

  std::atomic<bool> has_lender_ = false;
  // These two are the queue's.
  Dial dial_;
  std::optional<SecureChannel> lender_;
  WorkQueue queue_{kMostWaitingParts};
};

}  // namespace drover::tasks

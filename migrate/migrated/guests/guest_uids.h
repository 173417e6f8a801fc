// The throwaway uids of guests and lenders: pairs of neighbours, given out in turn so that one that
// was used comes back as late as possible.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <set>

#include "common/result.h"

namespace drover {

class GuestUids {
 public:
  GuestUids(uid_t base, std::uint32_t count) : base_(base), pairs_(count / 2) {}
  /// The first uid of a pair that no guest has and no process runs as.
  Result<uid_t> take();
  void give_back(uid_t uid) { used_.erase(uid); }
  /// A guest of the life before has it.
  void mark_used(uid_t uid);

 private:
  uid_t base_;
  std::uint32_t pairs_;
  std::uint32_t next_ = 0;
  std::set<uid_t> used_;
};

}  // namespace drover

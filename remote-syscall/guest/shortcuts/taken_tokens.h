// Tokens that home has taken for waiters as it woke them (docs/internals/protocol.md,
// "Semaphores"). The waiter's load and exchange, which follow its futex(2) at once, are then
// executed on the node.
//
// Only a signal or a move can come between them. Then the token is put back, and to others the
// waiter has held it for a moment.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "remote-syscall/access_run.h"
#include "remote-syscall/semaphore_messages.h"

namespace drover {

class TakenTokens {
 public:
  void add(const TokenTaken& token) { tokens_[token.tid] = token; }
  bool has(std::int32_t tid) const { return tokens_.contains(tid); }
  /// Executes the instruction in `registers`, if it is one of those two.
  bool execute(std::int32_t tid, const WordAccess& word, Registers& registers);
  /// These do nothing without a token.
  void put_back(std::int32_t tid) { settle(tid, false); }
  void put_back_all();

  /// Whether others may be waiting for what home has not been told.
  bool is_urgent() const;
  std::vector<TokenSettled> take_untold() { return std::exchange(untold_, {}); }

 private:
  void settle(std::int32_t tid, bool is_kept);

  std::map<std::int32_t, TokenTaken> tokens_;  // by thread
  std::vector<TokenSettled> untold_;
};

}  // namespace drover

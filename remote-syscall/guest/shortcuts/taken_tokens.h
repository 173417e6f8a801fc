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
#include "remote-syscall/memory_access.h"
#include "remote-syscall/semaphore_messages.h"

namespace drover {

class TakenTokens {
 public:
  void add(const TokenTaken& token) { tokens_[token.tid] = token; }
  bool has(std::int32_t tid) const { return tokens_.contains(tid); }
  /// Executes the beginning of the run, if that is the load or the exchange; after the load also
  /// the exchange if it can. Gives the registers after that.
  std::optional<Registers> execute(const MemoryAccess& access, const WordAccess& first);
  /// These do nothing without a token.
  void put_back(std::int32_t tid) { settle(tid, false); }
  void put_back_all();

  /// Whether others may be waiting for what home has not been told.
  bool is_urgent() const;
  std::vector<TokenSettled> take_untold() { return std::exchange(untold_, {}); }

 private:
  bool exchange(const TokenTaken& token, const WordAccess& word, Registers& registers);
  void settle(std::int32_t tid, bool is_kept);

  std::map<std::int32_t, TokenTaken> tokens_;  // by thread
  std::vector<TokenSettled> untold_;
};

}  // namespace drover

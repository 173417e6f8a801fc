#include "remote-syscall/guest/shortcuts/taken_tokens.h"

#include <algorithm>

namespace drover {

std::optional<Registers> TakenTokens::execute(const MemoryAccess& access, const WordAccess& first) {
  const TokenTaken token = tokens_.at(access.tid);
  Registers registers = access.instruction.registers;
  registers.rip = 0;
  if (exchange(token, first, registers)) return registers;
  if (first.kind != WordAccess::kLoad || !first.is_of_first_word() ||
      registers.*first.base != token.address)
    return std::nullopt;
  registers.*first.operand = token.word;
  registers.rip = first.length;
  Registers later = registers;
  const auto next = WordAccess::go_to_exchange(access.run, later);
  return next && exchange(token, *next, later) ? later : registers;
}

bool TakenTokens::exchange(const TokenTaken& token, const WordAccess& word, Registers& registers) {
  const std::uint64_t left = token.word - SemaphoreState::kOneToken - SemaphoreState::kOneWaiter;
  if (word.kind != WordAccess::kCompareExchange || !word.is_of_first_word() ||
      registers.*word.base != token.address || registers.rax != token.word ||
      registers.*word.operand != left)
    return false;
  WordAccess::set_exchanged(registers);
  registers.rip += word.length;
  settle(token.tid, true);
  return true;
}

void TakenTokens::put_back_all() {
  while (!tokens_.empty()) put_back(tokens_.begin()->first);
}

bool TakenTokens::is_urgent() const {
  return std::ranges::any_of(untold_, [](const TokenSettled& one) { return one.is_kept == 0; });
}

void TakenTokens::settle(std::int32_t tid, bool is_kept) {
  if (tokens_.erase(tid) > 0) untold_.push_back({tid, is_kept ? 1U : 0U});
}

}  // namespace drover

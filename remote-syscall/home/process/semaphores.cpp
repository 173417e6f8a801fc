#include "remote-syscall/home/process/semaphores.h"

#include <linux/futex.h>
#include <sys/syscall.h>

#include <cstddef>
#include <utility>

#include "remote-syscall/access_run.h"
#include "remote-syscall/home/process/process.h"

namespace drover {

// Not twice in a row: a thread that polls has to run in P now and then, to take part in a stop.
bool HomeSemaphores::load(const HollowThread& thread, MemoryAccess& access) {
  Registers& registers = access.instruction.registers;
  const auto word = WordAccess::at(access.run);
  if (std::exchange(has_spared_p_, false) || !asked_ || !word || word->kind != WordAccess::kLoad ||
      !word->is_last || !word->is_of_first_word() || registers.*word->base != asked_->address)
    return false;
  loaded_ = read_asked(thread);
  if (!loaded_) return false;
  registers.*word->operand = loaded_->word();
  registers.rip = word->length;
  has_spared_p_ = true;
  return true;
}

Status HomeSemaphores::before_reply(const HollowThread& thread) {
  if (!asked_ || asked_->tid != thread.inner_tid()) return {};
  const auto state = loaded_ ? std::exchange(loaded_, std::nullopt) : read_asked(thread);
  asked_.reset();
  if (!state) return {};
  are_in_use_ = true;
  return process_->channel->send_soon(type(FrameType::kSemaphore),
                                      encode_record(SemaphoreTold{thread.inner_tid(), *state}));
}

// FUTEX_WAKE_OP adds atomically and wakes one who waits for that field, and no second one if the
// comparison fails (futex(2)). It fails only if the semaphore's file has been truncated.
Status HomeSemaphores::add(HollowThread& thread, const SemaphoreAddition& addition) {
  constexpr std::uint64_t kAddOne = FUTEX_OP(FUTEX_OP_ADD, 1, FUTEX_OP_CMP_LT, 0);
  const bool is_waiter = addition.what == SemaphoreAddition::kWaiter;
  const std::uint64_t field =
      addition.address + (is_waiter ? offsetof(SemaphoreState, waiters) : 0);
  if (process_->view != nullptr) DROVER_CHECK(process_->view->take_back(thread));
  DROVER_CHECK(process_->effects.memory_is_touched(thread));
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  DROVER_CHECK(injection.raw(SYS_futex, {field, FUTEX_WAKE_OP, 1, 0, field, kAddOne}));
  ++process_->counters->calls[kMemoryAccess].answered_away;
  return injection.end();
}

std::optional<SemaphoreState> HomeSemaphores::read_asked(const HollowThread& thread) const {
  if (asked_->tid != thread.inner_tid() || !process_->may_take_shortcuts() || process_->recalling ||
      process_->event || thread.state() != HollowThread::State::kStopped || thread.in_group_stop())
    return std::nullopt;
  // The kernel does not promise to copy a word at once.
  const ForeignAddress at(asked_->address);
  const auto state = process_->memory->read_record<SemaphoreState>(at);
  const auto again = process_->memory->read_record<SemaphoreState>(at);
  if (!state || !again || *state != *again) return std::nullopt;
  // A signal that was sent before a post is handled before the post is seen.
  return thread.thread().may_have_queued_signals() ? std::nullopt : std::optional(*state);
}

}  // namespace drover

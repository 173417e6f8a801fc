#include "remote-syscall/home/process/semaphores.h"

#include <linux/futex.h>
#include <sys/syscall.h>

#include <cstddef>
#include <utility>

#include "remote-syscall/access_run.h"
#include "remote-syscall/home/process/process.h"

namespace drover {

namespace {

void add_to(const SharedWord& word, std::uint64_t amount) {
  const std::uint64_t after = word.atomic().fetch_add(amount) + amount;
  if ((amount & SemaphoreState::kOneToken) != 0 && after >= SemaphoreState::kOneWaiter)
    word.wake_one();
}

/// The registers after a run that begins with `load`, if it takes a token from `word` and does
/// nothing else to it, as sem_wait(3) and sem_trywait(3) do.
std::optional<Registers> after_taking_token(const MemoryAccess& access, const WordAccess& load,
                                            std::uint64_t word) {
  Registers registers = access.instruction.registers;
  const std::uint64_t address = registers.*load.base;
  registers.*load.operand = word;
  registers.rip = load.length;
  const auto exchange = WordAccess::go_to_exchange(access.run, registers);
  if (!exchange || !exchange->is_of_first_word() || registers.*exchange->base != address ||
      registers.rax != word || registers.*exchange->operand != word - SemaphoreState::kOneToken)
    return std::nullopt;
  WordAccess::set_exchanged(registers);
  registers.rip += exchange->length;
  return registers;
}

/// A thread that has been killed cannot be asked anything (ptrace(2), "Death under ptrace").
Status check_alive(const HollowThread& thread) {
  DROVER_CHECK(thread.thread().signal_mask());
  return {};
}

}  // namespace

HomeSemaphores::HomeSemaphores(HomeProcess& process)
    : process_(&process), words_(process.memory->pid()) {}

void HomeSemaphores::on_ask(const SemaphoreAsked& asked) {
  asked_ = asked;
  asked_at_ = std::chrono::steady_clock::now();
}

// A thread that polls has to run in P now and then, to take part in a stop that another has begun.
bool HomeSemaphores::execute(const HollowThread& thread, MemoryAccess& access) {
  constexpr int kMostSpared = 8;
  const int spared = std::exchange(spared_p_, 0);
  Registers& registers = access.instruction.registers;
  const auto word = WordAccess::at(access.run);
  if (spared == kMostSpared || !asked_ || !word || word->kind != WordAccess::kLoad ||
      !word->is_of_first_word() || registers.*word->base != asked_->address)
    return false;
  if (!word->is_last && !after_taking_token(access, *word, SemaphoreState::kOneToken)) return false;
  std::optional<SemaphoreState> state = read_asked(thread);
  if (!state) return false;
  if (const auto after = after_taking_token(access, *word, state->word())) {
    if (!take_token(*state, /*of_waiter=*/false)) return false;
    registers = *after;
  } else {
    registers.*word->operand = state->word();
    registers.rip = word->length;
  }
  loaded_ = state;
  spared_p_ = process_->threads->size() > 1 ? spared + 1 : 0;
  return true;
}

Status HomeSemaphores::before_reply(const HollowThread& thread, bool is_woken) {
  const std::int32_t tid = thread.inner_tid();
  if (!asked_ || asked_->tid != tid) return {};
  SecureChannel& channel = *process_->channel;
  auto state = loaded_ ? std::exchange(loaded_, std::nullopt) : read_asked(thread);
  const TokenTaken token{asked_->address, state ? state->word() : 0, tid};
  // The node of one that has waited for longer may be lost, and the others would wait for it.
  constexpr std::chrono::seconds kLongestWait{1};
  const bool is_recent = std::chrono::steady_clock::now() - asked_at_ < kLongestWait;
  if (state && is_woken && is_recent && asked_->is_waiter != 0 && !unsettled_.contains(tid) &&
      take_token(*state, /*of_waiter=*/true)) {
    unsettled_[tid] = word_at(token.address);
    DROVER_CHECK(channel.send_soon(type(FrameType::kTokenTaken), encode_record(token)));
  }
  // The follower is read last, so that it shows all that was done before the token was posted.
  const auto follower = state && asked_->follower != 0 ? read(asked_->follower) : std::nullopt;
  asked_.reset();
  if (!state) return {};
  are_in_use_ = true;
  const SemaphoreTold told{tid, *state, follower.value_or(SemaphoreState())};
  return channel.send_soon(type(FrameType::kSemaphore), encode_record(told));
}

Status HomeSemaphores::settle(const TokenSettled& token) {
  const auto taken = unsettled_.extract(token.tid);
  if (!taken) return malformed("semaphore: a token that was not taken");
  if (token.is_kept == 0 && taken.mapped() && taken.mapped()->exists())
    add_to(*taken.mapped(), SemaphoreState::kOneToken + SemaphoreState::kOneWaiter);
  return {};
}

void HomeSemaphores::put_back_tokens() {
  while (!unsettled_.empty()) static_cast<void>(settle({unsettled_.begin()->first, 0}));
}

void HomeSemaphores::begin_anew() {
  put_back_tokens();
  *this = HomeSemaphores(*process_);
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
  ++process_->counters->calls[kMemoryAccess].answered_away;
  if (const auto word = word_at(addition.address)) {
    DROVER_CHECK(check_alive(thread));
    add_to(*word, is_waiter ? SemaphoreState::kOneWaiter : SemaphoreState::kOneToken);
    return {};
  }
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  DROVER_CHECK(injection.raw(SYS_futex, {field, FUTEX_WAKE_OP, 1, 0, field, kAddOne}));
  return injection.end();
}

std::optional<SemaphoreState> HomeSemaphores::read_asked(const HollowThread& thread) const {
  if (asked_->tid != thread.inner_tid() || !process_->allows_shortcuts || process_->recalling ||
      process_->event || thread.state() != HollowThread::State::kStopped || thread.in_group_stop())
    return std::nullopt;
  const auto state = read(asked_->address);
  // A signal that was sent before a post is handled before the post is seen.
  return !state || thread.thread().may_have_queued_signals() ? std::nullopt : state;
}

// The kernel does not promise to copy a word at once.
std::optional<SemaphoreState> HomeSemaphores::read(std::uint64_t address) const {
  const auto state = process_->memory->read_record<SemaphoreState>(ForeignAddress(address));
  const auto again = process_->memory->read_record<SemaphoreState>(ForeignAddress(address));
  return state && again && *state == *again ? std::optional(*state) : std::nullopt;
}

std::shared_ptr<SharedWord> HomeSemaphores::word_at(std::uint64_t address) {
  return process_->recalling ? nullptr : words_.find(ForeignAddress(address));
}

/// From the semaphore that is asked for, if that is still in this state, which it changes.
bool HomeSemaphores::take_token(SemaphoreState& state, bool of_waiter) {
  if (state.tokens == 0 || (of_waiter && state.waiters == 0) ||
      state.sharing != SemaphoreState::kBetweenProcesses)
    return false;
  SemaphoreState after = state;
  --after.tokens;
  if (of_waiter) --after.waiters;
  const auto word = word_at(asked_->address);
  std::uint64_t expected = state.word();
  if (!word || !word->atomic().compare_exchange_strong(expected, after.word())) return false;
  state = after;
  return true;
}

}  // namespace drover

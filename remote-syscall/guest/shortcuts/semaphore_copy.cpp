#include "remote-syscall/guest/shortcuts/semaphore_copy.h"

#include <algorithm>
#include <cstddef>
#include <utility>

#include "remote-syscall/ahead/messages.h"

namespace drover {
namespace {

/// From its arrival. Who sleeps or computes for longer may expect that others have acted.
constexpr std::chrono::milliseconds kSemaphoreCopyLifetime{10};
/// Enough to get the value and post. One who polls is to ask home.
constexpr int kSemaphoreCopyUses = 4;
/// A lock is often held for a few reads or writes, and released right after them.
constexpr int kCallsUnderSemaphore = 4;
/// For a request to follow, so that both cost home one wake-up. Others may be waiting for it.
constexpr std::chrono::microseconds kAdditionDelay{300};
/// So far from SEM_VALUE_MAX that others cannot get there before a post arrives.
constexpr std::uint32_t kMostTokensToPost = 1 << 20;

}  // namespace

Result<std::optional<Registers>> SemaphoreCopy::execute(const MemoryAccess& access) {
  Registers registers = access.instruction.registers;
  auto word = WordAccess::at(access.run);
  const Place place = word ? code_.place_of(ForeignAddress(registers.rip)) : Place::kElsewhere;
  if (place == Place::kElsewhere || !follow(*word, access, place)) {
    stage_ = Stage::kNone;
    return std::optional<Registers>();
  }
  if (stage_ >= Stage::kValid && (Clock::now() > expires_ || uses_left_-- == 0))
    stage_ = Stage::kNone;
  if (add(*word, place, registers)) {
    registers.rip = word->length;
    DROVER_CHECK(shortcuts_.on_own_write(0));
    return std::optional(registers);
  }
  for (registers.rip = 0; word && load(*word, place, registers);) {
    registers.rip += word->length;
    word = WordAccess::at(ByteView(access.run).subspan(registers.rip));
  }
  if (registers.rip == 0) {
    DROVER_CHECK(ask());
    return std::optional<Registers>();
  }
  DROVER_CHECK(shortcuts_.on_news());
  return std::optional(registers);
}

Result<ShortAnswer> SemaphoreCopy::answer(const HeldCall& /*call*/) {
  stage_ = Stage::kNone;
  return ShortAnswer();
}

Status SemaphoreCopy::before_forwarding(const HeldCall& call) {
  stage_ = Stage::kNone;
  const bool is_usual = call.has(CallFlag::kCollectable) ||
                        call.handler() == HomeHandler::kReadFile ||
                        call.handler() == HomeHandler::kSharedFutex;
  if (!is_usual || call.thread.home_tid != tid_ || calls_left_ == 0) return {};
  --calls_left_;
  return ask();
}

Status SemaphoreCopy::flush() {
  if (!held_) return {};
  return channel_.send(type(FrameType::kAddToSemaphore),
                       encode_record(*std::exchange(held_, std::nullopt)));
}

Status SemaphoreCopy::on_freeze() {
  stage_ = Stage::kNone;
  return {};
}

// What comes before the copy is older than that. All that follows its reply may be news, or be
// kRecallCredit, after which nothing is to be held back.
Result<bool> SemaphoreCopy::on_frame(const Frame& frame) {
  const auto kind = static_cast<FrameType>(frame.type);
  if (kind == FrameType::kSemaphore) {
    DROVER_TRY(const auto told, decode_record<SemaphoreTold>(frame.payload, "semaphore"));
    if (stage_ != Stage::kAsked || told.tid != tid_) return true;
    copy_ = told.state;
    stage_ = copy_.sharing == SemaphoreState::kBetweenProcesses ? Stage::kTold : Stage::kNone;
    expires_ = std::min(expires_, Clock::now() + kSemaphoreCopyLifetime);
    uses_left_ = kSemaphoreCopyUses;
    return true;
  }
  if (stage_ == Stage::kAsked || kind == FrameType::kHeartbeat) return false;
  const bool is_reply = kind == FrameType::kReply || kind == FrameType::kAccessed;
  stage_ = stage_ == Stage::kTold && is_reply ? Stage::kValid : Stage::kNone;
  return false;
}

std::optional<Shortcut::Clock::time_point> SemaphoreCopy::due() const {
  return held_ ? std::optional(held_since_ + kAdditionDelay) : std::nullopt;
}

bool SemaphoreCopy::follow(const WordAccess& word, const MemoryAccess& access, Place place) {
  const std::uint64_t address = access.instruction.registers.*word.base;
  if (address != semaphore_ || access.tid != tid_) {
    if (place == Place::kLibrary || address % sizeof(std::uint64_t) != 0) return false;
    semaphore_ = address;
    tid_ = access.tid;
    stage_ = Stage::kNone;
  }
  calls_left_ = place == Place::kPost ? 0 : kCallsUnderSemaphore;
  return true;
}

bool SemaphoreCopy::load(const WordAccess& word, Place place, Registers& registers) const {
  if (stage_ < Stage::kValid || word.kind != WordAccess::kLoad ||
      registers.*word.base != semaphore_)
    return false;
  if (word.displacement == offsetof(SemaphoreState, sharing) && word.size == sizeof copy_.sharing) {
    registers.*word.operand = copy_.sharing;
    return true;
  }
  // Its exchange goes home anyway, and fails less often if the load does so, too.
  const bool takes_token = !word.is_last && place != Place::kPost && copy_.tokens > 0;
  if (stage_ != Stage::kValid || !word.is_of_first_word() || takes_token) return false;
  registers.*word.operand = copy_.word();
  return true;
}

bool SemaphoreCopy::add(const WordAccess& word, Place place, Registers& registers) {
  constexpr std::uint64_t kStatusFlags = 0x8d5, kFlagsOfEqual = 0x44;  // ZF and PF
  if (stage_ != Stage::kValid || !word.is_of_first_word()) return false;
  auto& operand = registers.*word.operand;
  if (place == Place::kPost && word.kind == WordAccess::kCompareExchange &&
      operand == registers.rax + 1 && copy_.tokens < kMostTokensToPost) {
    // It is shown no waiters, for home wakes one with the addition.
    registers.rax &= UINT32_MAX;
    registers.eflags = (registers.eflags & ~kStatusFlags) | kFlagsOfEqual;
    held_ = {semaphore_, tid_, SemaphoreAddition::kToken};
    stage_ = Stage::kNone;
  } else if (word.kind == WordAccess::kExchangeAdd && copy_.tokens == 0 &&
             operand == SemaphoreState{.waiters = 1}.word()) {
    // If a token has come meanwhile, its futex(2) returns at once, and it looks again.
    operand = copy_.word();
    held_ = {semaphore_, tid_, SemaphoreAddition::kWaiter};
    stage_ = Stage::kOnlySharing;
  } else {
    return false;
  }
  held_since_ = Clock::now();
  return true;
}

// A reply may have been on its way for long, so the time since the request counts, too.
Status SemaphoreCopy::ask() {
  stage_ = Stage::kAsked;
  expires_ = Clock::now() + kAnswerLifetime;
  return channel_.send_soon(type(FrameType::kAskSemaphore),
                            encode_record(SemaphoreAsked{semaphore_, tid_}));
}

}  // namespace drover

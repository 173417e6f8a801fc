#include "remote-syscall/guest/shortcuts/semaphore_copy.h"

#include <linux/futex.h>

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
  const std::uint64_t posted = std::exchange(has_just_posted_, false) ? semaphore_ : 0;
  if (tokens_.has(access.tid)) {
    const auto after = place != Place::kElsewhere ? tokens_.execute(access, *word) : std::nullopt;
    if (after) {
      if (access.tid == tid_) calls_left_ = kCallsUnderSemaphore;
      return after;
    }
    tokens_.put_back(access.tid);
    stage_ = Stage::kNone;
  }
  if (place == Place::kElsewhere || !follow(*word, access, place)) {
    check_.interrupt();
    stage_ = Stage::kNone;
    return std::optional<Registers>();
  }
  notice_age();
  if (stage_ >= Stage::kValid && uses_left_-- == 0) stage_ = Stage::kNone;
  is_at_check_ = place == Place::kGetValue && check_.note_load(registers);
  if (is_at_check_ && posted != 0 && posted != semaphore_) {
    leader_ = posted;
    follower_ = semaphore_;
  }
  if (place == Place::kPost) {
    check_.note_post();
    has_just_posted_ = true;
  } else if (place != Place::kGetValue) {
    check_.interrupt();
  }
  registers.rip = 0;
  DROVER_TRY(const bool has_added, add(*word, place, registers));
  if (has_added) return std::optional(registers);
  while (word && load(*word, place, registers)) {
    registers.rip += word->length;
    word = WordAccess::at(ByteView(access.run).subspan(registers.rip));
  }
  if (registers.rip == 0) {
    DROVER_CHECK(ask());
    return std::optional<Registers>();
  }
  DROVER_CHECK(shortcuts_.on_news());
  Registers later = registers;
  const auto exchange = WordAccess::go_to_exchange(access.run, later);
  if (!exchange) return std::optional(registers);
  DROVER_TRY(const bool has_posted, add(*exchange, place, later));
  return std::optional(has_posted ? later : registers);
}

Result<ShortAnswer> SemaphoreCopy::answer(const HeldCall& call) {
  const std::int32_t tid = call.thread.home_tid;
  notice_age();
  const bool is_next = tid == tid_ && !tokens_.has(tid) && is_valid_for(Place::kPost);
  tokens_.put_back(tid);
  check_.interrupt();
  has_just_posted_ = false;
  stage_ = is_next && call.has(CallFlag::kCollectable) ? Stage::kOnlyPost : Stage::kNone;
  if (tokens_.is_urgent()) hold();
  return ShortAnswer();
}

Status SemaphoreCopy::before_forwarding(const HeldCall& call) {
  stage_ = Stage::kNone;
  const bool is_usual = call.has(CallFlag::kCollectable) ||
                        call.handler() == HomeHandler::kReadFile ||
                        call.handler() == HomeHandler::kSharedFutex;
  if (!is_usual || call.thread.home_tid != tid_ || calls_left_ == 0) return {};
  --calls_left_;
  return ask(call.handler() == HomeHandler::kSharedFutex && call.arguments[0] == semaphore_ &&
             (call.arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET);
}

Status SemaphoreCopy::flush() {
  due_.reset();
  std::vector<Frame> frames;
  for (const TokenSettled& token : tokens_.take_untold())
    frames.push_back({type(FrameType::kSettleToken), encode_record(token)});
  for (const SemaphoreAddition& addition : std::exchange(held_, {}))
    frames.push_back({type(FrameType::kAddToSemaphore), encode_record(addition)});
  for (const Frame& frame : frames) {
    DROVER_CHECK(&frame != &frames.back() || shortcuts_.message_follows()
                     ? channel_.send_soon(frame.type, frame.payload)
                     : channel_.send(frame.type, frame.payload));
  }
  return {};
}

Status SemaphoreCopy::before_signal_change() {
  tokens_.put_back_all();
  if (tokens_.is_urgent()) stage_ = Stage::kNone;
  return flush();
}

Status SemaphoreCopy::on_freeze() {
  tokens_.put_back_all();
  stage_ = Stage::kNone;
  return {};
}

// What comes before the copy is older than that. All that follows its reply may be news, or be
// kRecallCredit, after which nothing is to be held back.
Result<bool> SemaphoreCopy::on_frame(const Frame& frame) {
  DROVER_TRY(const bool is_taken, take_frame(frame));
  const auto kind = static_cast<FrameType>(frame.type);
  if (kind == FrameType::kRecallCredit) tokens_.put_back_all();
  if (is_taken || stage_ == Stage::kAsked || kind == FrameType::kHeartbeat) return is_taken;
  const bool is_reply = kind == FrameType::kReply || kind == FrameType::kAccessed;
  stage_ = stage_ == Stage::kTold && is_reply ? Stage::kValid : Stage::kNone;
  return false;
}

Result<bool> SemaphoreCopy::take_frame(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kTokenTaken: {
      DROVER_TRY(const auto token, decode_record<TokenTaken>(frame.payload, "semaphore"));
      if (std::ranges::find(body_.threads, token.tid, &BodyThread::home_tid) == body_.threads.end())
        return malformed("semaphore: a token for a thread that does not exist");
      tokens_.add(token);
      return true;
    }
    case FrameType::kSemaphore: {
      DROVER_TRY(const auto told, decode_record<SemaphoreTold>(frame.payload, "semaphore"));
      if (stage_ != Stage::kAsked || told.tid != tid_) return true;
      copy_ = told.state;
      follower_copy_ = told.follower;
      stage_ = copy_.sharing == SemaphoreState::kBetweenProcesses ? Stage::kTold : Stage::kNone;
      arrived_ = Clock::now();
      expires_ = std::min(expires_, arrived_ + kSemaphoreCopyLifetime);
      uses_left_ = kSemaphoreCopyUses;
      return true;
    }
    default:
      return false;
  }
}

bool SemaphoreCopy::follow(const WordAccess& word, const MemoryAccess& access, Place place) {
  const std::uint64_t address = access.instruction.registers.*word.base;
  if (address != semaphore_ || access.tid != tid_) {
    if (place == Place::kLibrary || address % sizeof(std::uint64_t) != 0) return false;
    turn_to(address, access.tid, place);
  }
  calls_left_ = place == Place::kPost ? 0 : kCallsUnderSemaphore;
  return true;
}

void SemaphoreCopy::turn_to(std::uint64_t address, std::int32_t tid, Place place) {
  const bool is_follower = stage_ == Stage::kPosted && semaphore_ == leader_ &&
                           address == follower_ && tid == tid_ && place == Place::kGetValue &&
                           follower_copy_.sharing == SemaphoreState::kBetweenProcesses;
  check_.interrupt();
  semaphore_ = address;
  tid_ = tid;
  stage_ = is_follower ? Stage::kOfFollower : Stage::kNone;
  copy_ = follower_copy_;
  uses_left_ = kSemaphoreCopyUses;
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
  if (!is_valid_for(place) || !word.is_of_first_word() || takes_token) return false;
  registers.*word.operand = copy_.word();
  return true;
}

// The time that a waiter has spent at home counts against its copy, but not against its lock.
void SemaphoreCopy::notice_age() {
  if (stage_ < Stage::kValid) return;
  const auto now = Clock::now();
  if (now > expires_ && stage_ <= Stage::kOfFollower) stage_ = Stage::kOnlyPost;
  if (now > arrived_ + kAnswerLifetime) stage_ = Stage::kNone;
}

// A post does not depend on what it loads.
bool SemaphoreCopy::is_valid_for(Place place) const {
  if (stage_ == Stage::kOfFollower) return place == Place::kPost || is_at_check_;
  return stage_ == Stage::kValid ||
         (stage_ == Stage::kOnlyPost &&
          (place == Place::kPost || (is_at_check_ && copy_.tokens == 0)));
}

Result<bool> SemaphoreCopy::add(const WordAccess& word, Place place, Registers& registers) {
  if (!is_valid_for(place) || !word.is_of_first_word() || registers.*word.base != semaphore_)
    return false;
  auto& operand = registers.*word.operand;
  if (place == Place::kPost && word.kind == WordAccess::kCompareExchange &&
      operand == registers.rax + 1 && copy_.tokens < kMostTokensToPost) {
    // It is shown no waiters, for home wakes one with the addition.
    registers.rax &= UINT32_MAX;
    WordAccess::set_exchanged(registers);
    if (stage_ == Stage::kOnlyPost) DROVER_CHECK(shortcuts_.flush_before_message());
    held_.push_back({semaphore_, tid_, SemaphoreAddition::kToken});
    // No request is about to follow the follower's post, and others wait for the leader's.
    if (stage_ == Stage::kOfFollower) due_ = Clock::now();
    stage_ = stage_ == Stage::kValid ? Stage::kPosted : Stage::kNone;
  } else if (word.kind == WordAccess::kExchangeAdd && copy_.tokens == 0 &&
             operand == SemaphoreState::kOneWaiter) {
    // If a token has come meanwhile, its futex(2) returns at once, and it looks again.
    operand = copy_.word();
    held_.push_back({semaphore_, tid_, SemaphoreAddition::kWaiter});
    stage_ = Stage::kOnlySharing;
  } else {
    return false;
  }
  registers.rip += word.length;
  hold();
  DROVER_CHECK(shortcuts_.on_own_write(0));
  return true;
}

void SemaphoreCopy::hold() {
  if (!due_) due_ = Clock::now() + kAdditionDelay;
}

// A reply may have been on its way for long, so the time since the request counts, too.
Status SemaphoreCopy::ask(bool is_waiter) {
  stage_ = Stage::kAsked;
  expires_ = Clock::now() + kAnswerLifetime;
  const SemaphoreAsked asked{semaphore_, semaphore_ == leader_ ? follower_ : 0, tid_,
                             is_waiter ? 1U : 0U};
  return channel_.send_soon(type(FrameType::kAskSemaphore), encode_record(asked));
}

}  // namespace drover

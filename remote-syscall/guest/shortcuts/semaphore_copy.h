// Executes on the node some of glibc's instructions on a semaphore that stays home
// (docs/internals/protocol.md, "Semaphores"). The program's own code runs all the same, so it can
// be moved or signaled at any instruction, and waits in a real futex(2).
//
// Loads are answered from a copy that has come with the thread's last reply, as long as the process
// has neither done nor learned anything since its request: it could have made them at that moment.
// Adding a token or a waiter is not waited for, since glibc needs no exact result of either. Only
// home takes tokens.
//
// A reader of one of Python's queues releases the queue's lock, and then the semaphore that counts
// its items. That second one is the *follower*. Its copy comes with the lock's, and is good only
// for the post and for the load by which Python checks that.
#pragma once

#include <optional>
#include <vector>

#include "remote-syscall/access_run.h"
#include "remote-syscall/guest/memory/semaphore_code.h"
#include "remote-syscall/guest/shortcuts/release_check.h"
#include "remote-syscall/guest/shortcuts/shortcuts.h"
#include "remote-syscall/guest/shortcuts/taken_tokens.h"
#include "remote-syscall/semaphore_messages.h"

namespace drover {

class SemaphoreCopy final : public Shortcut {
 public:
  /// All outlive this. It is the first of the `shortcuts`, for it has to see every call and frame,
  /// and what it holds back is older than what the others do.
  SemaphoreCopy(const Body& body, SecureChannel& channel, Shortcuts& shortcuts)
      : body_(body), channel_(channel), shortcuts_(shortcuts), code_(body.memory) {}

  Result<std::optional<Registers>> execute(const MemoryAccess& access) override;
  Result<ShortAnswer> answer(const HeldCall& call) override;
  Status before_forwarding(const HeldCall& call) override;
  Status flush() override;
  Status before_signal_change() override;
  Status on_freeze() override;
  Result<bool> on_frame(const Frame& frame) override;
  std::optional<Clock::time_point> due() const override { return due_; }
  Status on_due() override { return shortcuts_.flush(); }

 private:
  using Place = SemaphoreCode::Place;
  enum class Stage {
    kNone,
    kAsked,
    kTold,    // the reply is the next frame
    kPosted,  // the follower's copy is good if that is used next
    kValid,
    kOfFollower,
    kOnlyPost,     // it is old, or a write has been collected
    kOnlySharing,  // a waiter has been added
  };

  /// Whether the access is to `semaphore_`, which it may make another one.
  bool follow(const WordAccess& word, const MemoryAccess& access, Place place);
  void turn_to(std::uint64_t address, std::int32_t tid, Place place);
  void notice_age();
  bool is_valid_for(Place place) const;
  /// These execute the instruction in `registers` if they can.
  bool load(const WordAccess& word, Place place, Registers& registers) const;
  Result<bool> add(const WordAccess& word, Place place, Registers& registers);
  Status ask(bool is_waiter = false);
  Result<bool> take_frame(const Frame& frame);
  void hold();

  const Body& body_;
  SecureChannel& channel_;
  Shortcuts& shortcuts_;
  SemaphoreCode code_;
  ReleaseCheck check_{body_.memory};
  bool is_at_check_ = false;
  std::uint64_t semaphore_ = 0;  // that was used last
  std::int32_t tid_ = 0;         // by this thread
  int calls_left_ = 0;           // with which it is asked for
  Stage stage_ = Stage::kNone;
  SemaphoreState copy_;
  bool has_just_posted_ = false;
  // The addresses of the last two semaphores that Python has released right after each other.
  std::uint64_t leader_ = 0, follower_ = 0;
  SemaphoreState follower_copy_;
  Clock::time_point arrived_;
  Clock::time_point expires_;
  int uses_left_ = 0;
  // What these hold back is in this order.
  TakenTokens tokens_;
  std::vector<SemaphoreAddition> held_;
  std::optional<Clock::time_point> due_;
};

}  // namespace drover

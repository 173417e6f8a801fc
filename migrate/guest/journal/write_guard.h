// Holds a write back until a snapshot has been taken, if home says so. A rerun may not come to the
// same bytes once threads have raced, and what has gone into a pipe cannot be taken back
// (docs/internals/protection.md, "Writes that cannot be taken back").
//
// Home knows what the descriptor is and what a snapshot costs. It is asked only if other threads
// than the writer have worked, and not again for a second once it has let a write pass.
#pragma once

#include <map>
#include <set>

#include "common/net/secure_channel.h"
#include "migrate/journal/rerun_messages.h"
#include "remote-syscall/guest/body/held_call.h"

namespace drover {

class WriteGuard {
 public:
  /// Both outlive this.
  WriteGuard(Body& body, SecureChannel& home) : body_(body), home_(home) {}

  /// Whether the call may be made now. It is asked again and again for one that may not.
  Result<bool> admits(const HeldCall& call);
  /// kMayWrite
  Status on_answer(ByteView payload);
  /// A snapshot has been taken, or has failed.
  void note_snapshot_end();

 private:
  using Clock = std::chrono::steady_clock;

  struct Output {
    std::int32_t writer = 0;
    std::uint8_t changes = 0;  // a bit for each of the last writes that had another writer
    Clock::time_point free_until;
    bool was_told_of_several = false;
    bool is_asked_for = false;
    bool awaits_snapshot = false;
    std::set<std::int32_t> held;  // threads
  };

  bool have_others_worked(std::int32_t writer);
  void release(Output& output);

  Body& body_;
  SecureChannel& home_;
  std::map<int, Output> outputs_;  // by descriptor
  std::set<std::int32_t> released_;
  // As of the last look, in nanoseconds.
  std::map<std::int32_t, std::pair<std::uint64_t, std::uint64_t>> cpu_of_thread_and_all_;
};

}  // namespace drover

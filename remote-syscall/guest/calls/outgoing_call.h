// The call that a thread of a body has home execute: its arguments out of the body's memory, and
// its results back into it (marshal.h).
#pragma once

#include <chrono>
#include <cstdint>

#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/cpu/cpu_watch.h"
#include "remote-syscall/guest/stops/call_restart.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// One object serves all calls of a thread, one after the other.
class OutgoingCall {
 public:
  /// All outlive this.
  OutgoingCall(Body& body, const BodyThread& thread, RunState& state, ThreadChannel& home,
               CpuWatch& cpu, const CallRestart& restart)
      : body_(body), thread_(thread), state_(state), home_(home), cpu_(cpu), restart_(restart) {}

  /// Makes the request by the table's rules. False if the process has to come home for the call.
  /// `memory` is the body's, or that of a copy of it.
  Result<bool> marshal(int number, const CallArguments& arguments, const ForeignMemory& memory);
  /// Makes a request of these values alone, for a call that has code of its own at home (kServed).
  void set_plain(int number, const CallArguments& arguments);
  /// Sends the request home. The thread is in the call until that is answered.
  Status send(std::uint8_t mode = kPlainCall);

  /// Whether a reply is to the request that was sent last.
  bool is_answered_by(const OutcomeHead& head) const { return head.sequence == sequence_; }
  /// Writes a reply's data into the body, unless `end` is kGoHome. Gives the result of the call as
  /// the thread is to have it.
  Result<std::int64_t> apply(CallEnd end, CallReply reply);

  /// Only the data, and into `memory`. EFAULT if that cannot take them.
  Status write_results(const CallReply& reply, const ForeignMemory& memory) const;

  const CallRequest& request() const { return request_; }
  std::uint64_t sequence() const { return sequence_; }
  /// In a replay: home knows the last request by this number.
  void set_sequence(std::uint64_t sequence) { sequence_ = sequence; }
  std::chrono::steady_clock::time_point sent() const { return sent_; }

 private:
  bool writes_memory_at_home() const;

  Body& body_;
  const BodyThread& thread_;
  RunState& state_;
  ThreadChannel& home_;
  CpuWatch& cpu_;
  const CallRestart& restart_;
  CallRequest request_;
  std::uint64_t count_ = 0;
  std::uint64_t sequence_ = 0;
  std::chrono::steady_clock::time_point sent_;
};

}  // namespace drover

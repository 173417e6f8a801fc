// The calls of one thread that home executes, unless a shortcut answers them: from the request to
// the thread's return.
#pragma once

#include "remote-syscall/guest/shortcuts/sleep_detector.h"
#include "remote-syscall/guest/supervisor/thread_parts.h"

namespace drover {

class ForwardedCalls {
 public:
  explicit ForwardedCalls(ThreadParts& parts) : parts_(parts) {}

  // By CallDecision::Way.
  Status forward(int number, const CallArguments& arguments);
  Status unmap_in_p(const CallArguments& arguments);
  Status ask_for_trial(int number, CallArguments arguments);
  Status clone(int number, const CallArguments& arguments);
  Status exec(int number, const CallArguments& arguments);

  /// kReply
  Status on_reply(ByteView payload);

  /// The one that was last forwarded, with the body's addresses.
  HeldCall last() const { return {parts_.call.request().number, arguments_, parts_.thread}; }
  /// Whether the thread waits for one that a journal has as a reading.
  bool is_in_reading() const;
  SleepDetector& sleeps() { return sleeps_; }

 private:
  Status send_plain(int number, const CallArguments& arguments);
  bool is_news(const CallReply& reply) const;
  void hold(CallEnd& end, CallReply& reply) const;
  Status answer_from_ahead();
  Result<std::int64_t> apply_reply(CallEnd end, CallReply reply);
  Status finish_call(CallEnd end, CallReply reply);
  Status return_from_call(std::int64_t result);
  bool can_start_programs() const;
  Status unmap_here();

  ThreadParts& parts_;
  CallArguments arguments_{};
  SleepDetector sleeps_;
};

}  // namespace drover

// How a body comes to a thread that its program asks for: home makes one first, because the ids are
// home's, then the body's gets that id.
#pragma once

#include <cstdint>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/calls/outgoing_call.h"
#include "remote-syscall/guest/children/wanted_thread.h"
#include "remote-syscall/guest/stops/thread_control.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"

namespace drover {

class ThreadCreator {
 public:
  /// All outlive this. `thread` is the one that calls clone(2).
  ThreadCreator(Body& body, const BodyThread& thread, const RunState& state, ThreadChannel& home,
                ThreadControl& control, OutgoingCall& call)
      : body_(body), thread_(thread), state_(state), home_(home), control_(control), call_(call) {}

  /// Sends a clone(2) or clone3(2) home; asks for a homecoming if it cannot be served.
  Status begin(int number, const CallArguments& arguments);
  /// Home has created thread `home_tid`: creates the body's, adds it to `Body::threads`, stopped,
  /// and ends the call.
  Status finish(std::int32_t home_tid);

 private:
  Status report_failure(std::int32_t home_tid, std::int64_t why);

  Body& body_;
  const BodyThread& thread_;
  const RunState& state_;
  ThreadChannel& home_;
  ThreadControl& control_;
  OutgoingCall& call_;
  WantedThread wanted_;
};

}  // namespace drover

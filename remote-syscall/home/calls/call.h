// The call that a thread of the body has sent home, from its arrival to its one reply.
#pragma once

#include <cstdint>
#include <optional>

#include "common/result.h"
#include "common/wire.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/parking.h"
#include "remote-syscall/home/process/process.h"
#include "remote-syscall/table/marshal.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

/// Whether a descriptor of a process is a view of its own memory: only home has the truth of that.
bool opened_own_memory(pid_t process, std::int64_t fd);

/// Puts into the reply what a call has written into its room in P. The bytes are kept in `data`.
Status read_returned(const CallRequest& request, std::int64_t result, const ForeignMemory& memory,
                     ForeignAddress room, CallReply& reply, Bytes& data);

class HomeCall {
 public:
  /// All outlive this.
  HomeCall(HollowThread& thread, HomeProcess& process, HomeParking& parking)
      : thread_(&thread), process_(&process), parking_(&parking) {}

  /// A call with this number is arriving. An error if one is active, or it has been here before.
  Status accept(std::uint64_t sequence);
  /// Reads its request. From then on it is active, until it is replied to.
  Status receive(WireReader& reader);
  /// Drops it without a reply, for the channel leads to another body now, or to none.
  void forget();

  bool active() const { return call_.active; }
  const CallRequest& request() const { return call_.request; }
  bool has_flag(CallFlag flag) const { return has_any(call_.flags, flag); }

  /// Has the thread of P begin it; `goes_on`: after it was disturbed. Only when that is stopped.
  /// If there is no room for its buffers, the process comes home for it.
  Status start(bool goes_on);
  /// Tells the thread to stop in it, if it is in it; it goes on afterwards. Does not wait.
  Status disturb();
  /// Something that the program is not to see has come upon it.
  void note_disturbance() { call_.disturbed = true; }
  /// The body has been told of a signal: if the call ends early, the program is to see that.
  void note_signal() { signal_told_ = true; }

  /// P has come to this raw result: replies as that requires, if the call is still active.
  Status settle(std::int64_t result);
  /// It was ended by us, or by a signal that the program does not see: the body goes on with it.
  Status reply_disturbed(std::int64_t came_to);
  /// `came_to` is what P's kernel made of it, if it was executed: by that is known what was
  /// written.
  Status reply(CallEnd end, std::int64_t result, std::optional<std::int64_t> came_to = {});

  /// For the deputy, when it executes the call itself: the contents of the first out range.
  Bytes& output() { return out_; }
  /// The deputy has executed it: replies with `result` and `output`.
  Status reply_with_output(std::int64_t result);

 private:
  struct State {
    bool active = false;
    std::uint64_t sequence = 0;
    CallRequest request;
    CallFlag flags = CallFlag::kNoFlags;
    bool disturbed = false;            // by something that the program is not to see
    bool changes_descriptors = false;  // and is counted for that in the HomeProcess
    bool holds_position = false;       // the same
    std::optional<TimerSetting> timer_change;
  };

  bool find_room();
  bool is_disturbed(std::int64_t result) const;
  Status tell_of_changes();
  void hold(CallEnd& end, CallReply& reply) const;
  Status send_reply(CallEnd end, CallReply& reply);
  void end_call();

  HollowThread* thread_;
  HomeProcess* process_;
  HomeParking* parking_;
  State call_;
  ForeignAddress room_;       // in P, of the buffers of the call that was started last
  bool signal_told_ = false;  // since it was started
  Bytes out_;                 // reused: contents of a reply
};

}  // namespace drover

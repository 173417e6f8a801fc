// The system calls of a child that runs here until its exec (vfork_messages.h).
//
// The filter allows calls that would be answered for the parent, such as getpid(2). So the child
// stops at each of its calls, which is before the filter sees it (seccomp(2): after the tracer,
// since Linux 4.8).
#pragma once

#include <cstdint>
#include <optional>

#include "remote-syscall/guest/calls/outgoing_call.h"
#include "remote-syscall/vfork_messages.h"

namespace drover {

/// In `orig_rax`: the kernel restarts nothing.
inline constexpr std::uint64_t kInNoCall = ~std::uint64_t{0};

inline CallArguments arguments_in(const Registers& r) {
  return {r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9};
}

class ChildCalls {
 public:
  /// What has become of a call.
  enum class Served : std::uint8_t {
    kAnswered,  ///< the child runs on
    kSent,      ///< it is stopped at the call's end until home replies
    kNeedsHome,
  };

  /// `thread` runs the child's code in `memory`, and `pid` is the child at home. All references
  /// outlive this.
  ChildCalls(std::int32_t pid, const TracedThread& thread, const ForeignMemory& memory, Body& body,
             ThreadChannel& home, OutgoingCall& call)
      : pid_(pid),
        thread_(thread),
        memory_(memory),
        body_(body),
        home_(home),
        call_(call),
        actions_(body.actions) {}

  std::int32_t pid() const { return pid_; }
  ChildActions& actions() { return actions_; }

  /// Whether the body's kernel does for the call just what home's would do for the child.
  bool is_local(const Registers& call) const;
  /// Takes the child from the beginning of a call to its end, unexecuted and with a restart code.
  /// A value: the thread has been killed instead.
  Result<std::optional<Stop>> skip() const;
  /// Has a call that was skipped executed.
  Result<Served> serve(const Registers& call);
  /// Writes the data of home's reply into the child's memory, and gives the call's result.
  Result<std::int64_t> apply(const CallReply& reply) const;
  /// Lets the child run on from the end of a call, to the beginning of its next.
  Status go_on_with(std::int64_t result) const;

 private:
  bool is_by_syscall_instruction(const Registers& call) const;
  Result<Served> answer(std::int64_t result) const;
  std::optional<std::int64_t> change_action(const CallArguments& arguments);

  std::int32_t pid_;
  const TracedThread& thread_;
  const ForeignMemory& memory_;
  Body& body_;
  ThreadChannel& home_;
  OutgoingCall& call_;
  ChildActions actions_;
};

}  // namespace drover

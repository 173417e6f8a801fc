// A child of vfork(2) whose parent is away (docs/internals/protocol.md, "Starting programs"). Until
// its exec or exit it has no memory of its own: the parent's thread in the body runs its code, and
// a real child of P executes its calls.
//
// A child of fork(2) is served in the same way, but runs in a copy of the body. Its parent waits
// all the same, and if it does not come to an exec, the fork is undone.
#pragma once

#include <array>
#include <cstdint>

#include "remote-syscall/body_messages.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

using ChildActions = std::array<KernelSigaction, kSignalCount>;

/// Whether a kCall asks for such a child. Its arguments are the flags and the exit signal.
bool asks_for_child(const CallRequest& request);
/// Whether that child is one of fork(2).
bool asks_for_fork(const CallRequest& request);

/// The result of that call, if it is above 0.
struct MadeChild {
  std::int32_t pid = 0;
  std::int32_t pidfd = 0;  ///< in P, with CLONE_PIDFD
};

/// Whether the child at home can execute a call in the place of the one in the body.
bool is_executed_by_child(int number, const CallArguments& arguments);

/// kChildCall. The limits are those of a CallRequest.
struct ChildCall {
  std::int32_t pid = 0;
  /// As they are by now: the C library sets dozens, and each would cost a round trip.
  ChildActions actions{};
  CallRequest request;

  /// All but the request's data, which follow.
  static Bytes encode_head(std::int32_t pid, const ChildActions& actions, const CallRequest&);
  static Result<ChildCall> decode(ByteView data);
};

/// kChildReply. The limits are those of a CallReply.
struct ChildReply {
  enum class End : std::uint8_t {
    kDone,    ///< the child goes on with the result
    kHeld,    ///< only when the body runs again, or at home; the result may be a restart code
    kOver,    ///< it has executed a program, or has ended: the parent goes on. May come unasked.
    kUndone,  ///< of fork(2), in a recall: there has never been a child. Comes unasked.
  };
  std::int32_t pid = 0;
  End end = End::kDone;
  CallReply reply;

  /// All but the reply's data, which follow.
  Bytes encode_head() const;
  static Result<ChildReply> decode(ByteView data);
};

/// kChildState: how the child goes on at home. It comes before the image, which has the parent.
struct ChildState {
  std::int32_t pid = 0;
  ChildActions actions{};
  Registers registers{};
  Bytes extended_state;  ///< in home's format, StateFormat::kMostSize at most

  Bytes encode() const;
  static Result<ChildState> decode(ByteView data);
};

}  // namespace drover

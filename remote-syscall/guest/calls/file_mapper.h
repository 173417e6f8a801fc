// How a thread of a body maps a file (file_mapping.h): home maps it first, then the content comes
// if the node lacks it, and then the thread maps that.
#pragma once

#include <cstdint>
#include <optional>

#include "remote-syscall/guest/body/body.h"
#include "remote-syscall/guest/calls/outgoing_call.h"
#include "remote-syscall/guest/stops/thread_control.h"
#include "remote-syscall/guest/threads/run_state.h"
#include "remote-syscall/guest/threads/thread_channel.h"

namespace drover {

class FileMapper {
 public:
  /// All outlive this.
  FileMapper(Body& body, const BodyThread& thread, const RunState& state, ThreadChannel& home,
             ThreadControl& control, OutgoingCall& call)
      : body_(body), thread_(thread), state_(state), home_(home), control_(control), call_(call) {}

  /// Sends an mmap(2) home that MappingCall::can_be_served(), or asks for a homecoming.
  Status begin(const CallArguments& arguments);
  /// Whether `begin` will make the mapping at once, as a part of the last one (LastMapping).
  bool needs_no_round_trip(const CallArguments& arguments) const;
  /// Home has mapped the file, and has named its content in the result of the call. Goes on with
  /// `map_if_here`.
  Status on_mapped_at_home(std::int64_t result);
  /// Ends the call, if home has answered and the content is no longer on its way.
  Status map_if_here();
  /// If the thread waits for the content, it is frozen before the call instead.
  Status give_up();

  /// The thread is in an mmap(2) of a file.
  bool is_mapping() const;
  /// Home has answered that call, and the content is on its way.
  bool awaits_content() const { return content_.has_value(); }

 private:
  bool is_part_of_last(const MappingCall& call) const;
  Status map_home_page(std::uint32_t number);
  Status end_call(std::int64_t result);

  Body& body_;
  const BodyThread& thread_;
  const RunState& state_;
  ThreadChannel& home_;
  ThreadControl& control_;
  OutgoingCall& call_;
  std::optional<std::uint32_t> content_;
};

}  // namespace drover

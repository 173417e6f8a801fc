#include "remote-syscall/vfork_messages.h"

#include <sched.h>

#include "common/process/threads/extended_state.h"

namespace drover {

bool asks_for_child(const CallRequest& request) {
  return is_clone(request.number) && (request.arguments[0] & CLONE_THREAD) == 0;
}

bool asks_for_fork(const CallRequest& request) {
  return asks_for_child(request) && (request.arguments[0] & CLONE_VFORK) == 0;
}

bool is_executed_by_child(int number, const CallArguments& arguments) {
  if (call_has(number, arguments, CallFlag::kSentByChild)) return true;
  const CallClass kind = classify_call(number, arguments, 0);
  return kind == CallClass::kForwarded || kind == CallClass::kFollowed;
}

Bytes ChildCall::encode_head(std::int32_t pid, const ChildActions& actions,
                             const CallRequest& request) {
  WireWriter w;
  w.number(pid);
  w.record(actions);
  request.encode_head(w);
  return w.take();
}

Result<ChildCall> ChildCall::decode(ByteView data) {
  WireReader r(data);
  ChildCall call;
  call.pid = r.number<std::int32_t>();
  call.actions = r.record<ChildActions>();
  DROVER_CHECK(call.request.decode(r));
  return call;
}

Bytes ChildReply::encode_head() const {
  WireWriter w;
  w.number(pid);
  w.number(end);
  reply.encode_head(w);
  return w.take();
}

Result<ChildReply> ChildReply::decode(ByteView data) {
  WireReader r(data);
  ChildReply message;
  message.pid = r.number<std::int32_t>();
  message.end = r.number<End>();
  if (message.end > End::kUndone) return malformed("reply to a child: unknown outcome");
  DROVER_CHECK(message.reply.decode(r));
  return message;
}

Bytes ChildState::encode() const {
  WireWriter w;
  w.number(pid);
  w.record(actions);
  w.record(registers);
  w.bytes(extended_state);
  return w.take();
}

Result<ChildState> ChildState::decode(ByteView data) {
  WireReader r(data);
  ChildState state;
  state.pid = r.number<std::int32_t>();
  state.actions = r.record<ChildActions>();
  state.registers = r.record<Registers>();
  const ByteView extended = r.bytes(StateFormat::kMostSize);
  state.extended_state.assign(extended.begin(), extended.end());
  DROVER_CHECK(r.finish("state of a child"));
  return state;
}

}  // namespace drover

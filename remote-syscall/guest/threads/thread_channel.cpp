#include "remote-syscall/guest/threads/thread_channel.h"

#include "common/wire.h"
#include "remote-syscall/body_messages.h"

namespace drover {

Status ThreadChannel::send_call(std::uint64_t sequence, std::uint8_t mode,
                                const CallRequest& request) {
  WireWriter head;
  head.number(thread_.home_tid);
  head.number(sequence);
  head.number(acknowledge_signals());
  head.number(mode);
  request.encode_head(head);
  return send(FrameType::kCall, head.data(), request.data);
}

Status ThreadChannel::send_access(MemoryAccess& access) {
  access.tid = thread_.home_tid;
  access.signals_seen = acknowledge_signals();
  return send(FrameType::kAccess, access.encode());
}

Status ThreadChannel::send_mask(bool wants_answer) {
  DROVER_CHECK(shortcuts_.before_signal_change());
  const MaskMessage message{thread_.home_tid, wants_answer ? 1U : 0U, thread_.declared_mask,
                            thread_.blocked_by_handlers, acknowledge_signals()};
  return channel_.send(type(FrameType::kMask), encode_record(message));
}

Status ThreadChannel::send_action(std::int32_t signal, const KernelSigaction& action) {
  DROVER_CHECK(shortcuts_.before_signal_change());
  return channel_.send(type(FrameType::kAction),
                       encode_record(ActionMessage{signal, thread_.home_tid, action}));
}

Status ThreadChannel::return_signal(const siginfo_t& info) {
  SignalMessage message;
  message.tid = thread_.home_tid;
  message.info = info;
  return send(FrameType::kSignal, encode_record(message));
}

Status ThreadChannel::send_need_home(std::int32_t reason) {
  return send(FrameType::kNeedHome, encode_record(NeedHome{thread_.home_tid, reason}));
}

Status ThreadChannel::send_exit(std::int32_t status, bool whole_process) {
  ExitMessage message;
  message.tid = thread_.home_tid;
  message.status = status;
  message.whole_process = whole_process ? 1 : 0;
  return send(FrameType::kExit, encode_record(message));
}

Status ThreadChannel::send_thread_not_made(std::int32_t home_tid) {
  ExitMessage message;
  message.tid = home_tid;
  message.whole_process = 0;
  return send(FrameType::kExit, encode_record(message));
}

Status ThreadChannel::send_fatal(int signal) {
  FatalMessage message;
  message.tid = thread_.home_tid;
  message.info.si_signo = signal;
  return send(FrameType::kFatal, encode_record(message));
}

}  // namespace drover

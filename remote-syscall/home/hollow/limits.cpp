#include "remote-syscall/home/hollow/limits.h"

#include "remote-syscall/body_messages.h"

namespace drover {

Status HomeLimits::tell_changes(SecureChannel& channel) {
  const auto now = memory_limits_of(pid_);
  if (!now || told_ == *now) return {};  // one that has ended has none
  told_ = *now;
  return channel.send(type(FrameType::kLimits), encode_record(*now));
}

}  // namespace drover

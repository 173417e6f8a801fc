// How a thread of a body maps a file (file_mapping.h): home maps it first, then the content comes
// if the node lacks it, and then the thread maps that.
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <utility>

#include "common/log.h"
#include "remote-syscall/guest/thread_supervisor.h"

namespace drover {

Status ThreadSupervisor::ask_for_mapping(const seccomp_notif& notification) {
  CallArguments arguments;
  std::copy(std::begin(notification.data.args), std::end(notification.data.args),
            arguments.begin());
  const MappingCall call(arguments);
  const ForeignRange place{ForeignAddress(call.address),
                           ForeignAddress(call.address + call.length)};
  const bool replaces_ours = (call.flags & (MAP_FIXED | MAP_FIXED_NOREPLACE)) != 0 &&
                             (place.overlaps(body_->scratch.range()) || body_->has_at_home(place));
  if (body_->files == nullptr || !call.can_be_served() || replaces_ours) return need_home(SYS_mmap);
  call_.request.clear();
  call_.request.number = SYS_mmap;
  call_.request.arguments = arguments;
  return send_call();
}

bool ThreadSupervisor::is_mapping() const { return in_call() && call_.request.number == SYS_mmap; }

Status ThreadSupervisor::map_if_here() {
  if (!call_.content || gone_ || body_->files->is_coming(*call_.content)) return {};
  const std::uint32_t content = *std::exchange(call_.content, std::nullopt);
  DROVER_CHECK(stop_in_call(kErestartnointr));
  if (gone_) return {};
  const TracedThread& thread = thread_->thread;
  const MappingCall call(call_.request.arguments);
  const auto result = body_->files->map(thread, content, call);
  if (!result) log_info("a file is not mapped here: {}", result.error().message());
  // Only that the place is taken would be the same at home. Other failures may be this node's.
  if (!result || (*result < 0 && *result != -EEXIST))
    return channel_->send(type(FrameType::kNeedHome),
                          encode_record(NeedHome{thread_->home_tid, SYS_mmap}));
  if (*result >= 0) {
    const ForeignAddress start(static_cast<std::uint64_t>(*result));
    body_->file_mappings.push_back({start, start + call.length});
  }
  DROVER_TRY(Registers r, thread.registers());
  r.rax = static_cast<std::uint64_t>(*result);
  r.orig_rax = static_cast<std::uint64_t>(-1);
  DROVER_CHECK(thread.set_registers(r));
  return run();
}

// That P has mapped the file is nothing to the program.
Status ThreadSupervisor::give_up_mapping() {
  if (!std::exchange(call_.content, std::nullopt) || gone_) return {};
  return stop_in_call(kErestartnointr);
}

}  // namespace drover

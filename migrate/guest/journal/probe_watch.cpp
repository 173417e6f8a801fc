#include "migrate/guest/journal/probe_watch.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>

namespace drover {
namespace {

bool opens_limits(const CallRequest& call) {
  if (call.number != SYS_openat || (static_cast<int>(call.arguments[2]) & ~O_CLOEXEC) != O_RDONLY)
    return false;
  const std::string_view path(reinterpret_cast<const char*>(call.data.data()), call.data.size());
  constexpr std::array kFolders{"/sys/fs/cgroup/", "/sys/devices/system/cpu/", "/proc/sys/vm/"};
  return path.find("..") == std::string_view::npos &&
         std::ranges::any_of(kFolders,
                             [&](const char* folder) { return path.starts_with(folder); });
}

bool reads_or_closes(const CallRequest& call, std::optional<std::int32_t> fd) {
  const int number = call.number;
  return static_cast<std::int32_t>(call.arguments[0]) == fd &&
         (number == SYS_read || number == SYS_fstat || number == SYS_newfstatat ||
          number == SYS_lseek || number == SYS_close);
}

}  // namespace

// A call comes twice if home has sent its answer ahead.
bool ProbeWatch::note_call(std::int32_t tid, const CallRequest& call, std::uint64_t digest) {
  if (const auto found = probes_.find(tid); found != probes_.end()) {
    Probe& probe = found->second;
    if (probe.fd ? reads_or_closes(call, probe.fd) : digest == probe.digest) {
      probe = {digest, call.number, probe.fd};
      return false;
    }
    cancel(tid);
  }
  if (!opens_limits(call)) return false;
  probes_[tid] = {digest, call.number};
  return true;
}

bool ProbeWatch::note_result(std::int32_t tid, std::int64_t result) {
  const auto found = probes_.find(tid);
  if (found == probes_.end()) return false;
  Probe& probe = found->second;
  const bool opens = probe.number == SYS_openat;
  if (opens ? result == -ENOENT : probe.number == SYS_close && result == 0) {
    probes_.erase(found);
    return true;
  }
  if (result < 0)
    cancel(tid);
  else if (opens)
    probe.fd = static_cast<std::int32_t>(result);
  return false;
}

bool ProbeWatch::note_frame(std::int32_t tid, const Frame& frame) {
  if (!probes_.contains(tid)) return false;
  if (frame.type == type(FrameType::kReply)) {
    WireReader reader(frame.payload);
    const auto head = OutcomeHead::decode(reader);
    CallReply reply;
    if (head && head->end == CallEnd::kAnswered) return false;
    if (head && head->end == CallEnd::kDone && reply.decode(reader))
      return note_result(tid, reply.result);
  }
  cancel(tid);
  return false;
}

void ProbeWatch::note_step(const JournalEntry& step) {
  const auto found = probes_.find(step.tid);
  if (found != probes_.end() && found->second.digest == step.key) return;
  probes_.erase(step.tid);
  has_other_steps_ = true;
}

}  // namespace drover

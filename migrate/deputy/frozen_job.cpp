// The deputy's part of a process whose control group is frozen (systemctl freeze, docker pause).
//
// P executes nothing then, so neither does the deputy: it waits where it is, be that in the middle
// of a call or a move, and only keeps the body. That stands still as in a stop by a signal, and
// hears of home as ever, so a freeze may outlast any lease. The deputy itself is in no group that
// is frozen with the job's (migrate/migrated/programs/spawn_cgroup.h).
#include <poll.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

#include "common/cgroup.h"
#include "common/keepalive.h"
#include "migrate/deputy/deputy.h"
#include "migrate/deputy/homecoming/waiting_image.h"

namespace drover {
namespace {

/// Between two looks at a group that is frozen. Version 1 tells nobody of a thaw.
constexpr std::chrono::milliseconds kThawCheckPeriod{200};
/// For what a guest says besides its pages, however little memory is free.
constexpr std::uint64_t kLeastRoomBytes = 16 << 20;

}  // namespace

Status Deputy::wait_while_frozen(IfLost if_lost) {
  freeze_checked_ = std::chrono::steady_clock::now();
  if (!is_frozen(pid_)) return {};
  const bool has_body = leaving_ != nullptr
                            ? leaving_->committed()
                            : state_ != State::kOutbound && state_ < State::kBodyLost;
  if (is_pre_copying()) {
    cancelled_ = frozen_refusal();
    unprepare();
  }
  const bool stops_body = has_body && body_runs();
  Status link = stops_body ? channel_->send(type(FrameType::kStop), {}) : Status{};
  if (!server_) heard_ = freeze_checked_;
  std::uint64_t room = free_memory() / 2 + kLeastRoomBytes;
  while (is_frozen(pid_) && !has_ended(pid_) && (link || if_lost == IfLost::kWait)) {
    keep_alive();
    if (has_body && link) link = keep_frozen_body(room);
    if (server_) report_stop(true);
    const bool reads = has_body && link && room > 0;
    pollfd ready[] = {{server_ ? control_.fd() : -1, POLLIN, 0},
                      {reads ? channel_->poll_fd() : -1, channel_->poll_events(), 0}};
    poll(ready, 2, static_cast<int>(kThawCheckPeriod.count()));
    if (ready[0].revents != 0) refuse_orders(frozen_refusal());
  }
  if (has_ended(pid_)) return {};
  if (bounds_) bounds_->begin_anew(std::chrono::steady_clock::now());
  if (link && stops_body) link = continue_body();
  // A body that was told to stop and cannot be told to go on is lost, and has to be noticed as
  // such.
  if (!link && if_lost == IfLost::kWait) channel_->abort();
  return link;
}

Status Deputy::continue_body() {
  DROVER_TRY(const bool may_run, server_ ? server_->may_run() : true);
  return may_run ? channel_->send(type(FrameType::kContinue), {}) : Status{};
}

Error Deputy::frozen_refusal() { return unmovable("its control group is frozen"); }

/// One that was told to leave stands still already, and a kContinue would let it run.
bool Deputy::body_runs() const {
  if (leaving_ != nullptr) return !leaving_->stopped();
  return server_ && !server_->stopped() && !told_to_leave_;
}

/// What the guest says is put aside as long as there is `room`, in bytes: it gives up a home that
/// does not read.
Status Deputy::keep_frozen_body(std::uint64_t& room) {
  const auto until = std::chrono::steady_clock::now() + kThawCheckPeriod;
  while (room > 0 && std::chrono::steady_clock::now() < until) {
    DROVER_TRY(std::optional<Frame> frame, channel_->receive());
    if (!frame) break;
    heard_ = std::chrono::steady_clock::now();
    keep_alive();
    DROVER_CHECK(say_alive());
    if (frame->type != type(FrameType::kHeartbeat)) put_aside(*std::move(frame), room);
  }
  report_silence();
  DROVER_CHECK(check_silence(lease_));
  return say_alive();
}

/// Pages that there is no room for are dropped, and the homecoming fails: the body still has them.
void Deputy::put_aside(Frame frame, std::uint64_t& room) {
  const std::uint64_t size = sizeof(Frame) + frame.payload.size();
  if (told_to_leave_ && frame.type == type(FrameType::kPages)) {
    pages_dropped_ = pages_dropped_ || size + kLeastRoomBytes > room;
    if (pages_dropped_) return;
  }
  room -= std::min(room, size);
  put_aside_.push_back(std::move(frame));
}

Result<std::optional<Frame>> Deputy::receive_from_guest() {
  if (put_aside_.empty()) return channel_->receive();
  std::optional<Frame> frame = std::move(put_aside_.front());
  put_aside_.pop_front();
  return frame;
}

}  // namespace drover

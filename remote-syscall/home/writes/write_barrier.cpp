// Whatever a process does after a collected write comes after it at home, too: frames wait, in
// order, until the bytes before them are written. So do its homecoming, and the news of its end.
#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <utility>

#include "common/keepalive.h"
#include "common/net/tls_socket.h"
#include "remote-syscall/home/server.h"

namespace drover {
namespace {

/// Most writes are done by then, and the frame behind them is served without a turn of the loop.
constexpr std::chrono::milliseconds kUsualWriteTime{2};
/// For the last writes to arrive, and again for them to be made. Far less than a lease.
constexpr std::chrono::milliseconds kLastWritesPatience{2000};

/// Whether nobody could tell that the frame was served while earlier writes were being made.
bool may_overtake_writes(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kWrites:
    case FrameType::kReturnCredit:
    case FrameType::kCpuUsed:
    case FrameType::kAnsweredAway:
      return true;
    default:
      return false;
  }
}

/// Whether the writes behind a frame come to the same if it is never served. Nothing depends on a
/// call that has not returned.
bool writes_can_do_without(const Frame& frame) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kHeartbeat:
    case FrameType::kCall:
    case FrameType::kAccess:
    case FrameType::kMask:
    case FrameType::kAction:
    case FrameType::kSignal:
    case FrameType::kExit:
    case FrameType::kNeedHome:
    case FrameType::kMemory:
    case FrameType::kUnmapped:
    case FrameType::kAskContent:
    case FrameType::kAskCredit:
    case FrameType::kAskRead:
    case FrameType::kCatchUp:
    case FrameType::kChildCall:
    case FrameType::kChildState:
      return true;
    default:
      return may_overtake_writes(frame);
  }
}

/// Until we have waited for it, its parent cannot (ptrace(2), "Real parent").
bool is_unreaped_zombie(pid_t pid) {
  siginfo_t info{};
  return waitid(P_PID, static_cast<id_t>(pid), &info, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0 &&
         info.si_pid == pid && (info.si_code == CLD_KILLED || info.si_code == CLD_DUMPED);
}

}  // namespace

Status HomeServer::settle_writes() {
  CollectedWrites& writes = process_.writes;
  writes.retry();
  const bool written = writes.await_written(kLastWritesPatience);
  if (auto loss = writes.unwritten().loss()) return *std::move(loss);
  if (!written) return try_again("its output is waiting for a full pipe or a busy disk");
  return {};
}

Status HomeServer::check_writes_arrived() const {
  if (process_.writes.is_recalling()) return unreachable("its last output has not arrived");
  return {};
}

bool HomeServer::kill_if_output_lost() {
  CollectedWrites& writes = process_.writes;
  return writes.unwritten().loss() && !settle_writes() && writes.tell_of_loss() &&
         kill(process_.memory->pid(), SIGKILL) == 0;
}

void HomeServer::keep_unread(const Frame& frame) {
  if (process_.writes.has_credit_out()) static_cast<void>(postpone(frame));
}

bool HomeServer::finish_writes(bool asks_guest) {
  CollectedWrites& writes = process_.writes;
  const auto take = [&](const Frame& frame) {
    if (frame.type == type(FrameType::kWrites)) return writes.on_batch(frame).ok();
    if (frame.type == type(FrameType::kReturnCredit)) return writes.on_return(frame).ok();
    // Who reads on is not to get input again whose output has been written.
    if (frame.type == type(FrameType::kCatchUp) && process_.ahead) {
      if (const auto message = CatchUp::decode(frame.payload))
        process_.ahead->reads.catch_up_shared(*message);
    }
    return writes_can_do_without(frame);
  };
  bool goes_on = std::ranges::all_of(std::exchange(behind_writes_, {}), take) &&
                 std::ranges::all_of(std::exchange(postponed_, {}), take) && asks_guest &&
                 writes.recall_credit(*process_.channel);
  const auto deadline = std::chrono::steady_clock::now() + kLastWritesPatience;
  while (goes_on && writes.is_recalling() && time_left(deadline).count() > 0) {
    const auto frame = process_.channel->receive_within(time_left(deadline));
    goes_on = frame && take(*frame);
  }
  writes.retry();
  const bool complete = writes.await_written(kLastWritesPatience) && !writes.has_credit_out();
  writes.end();
  if (process_.ahead) process_.ahead->reads.forget_all();
  return complete;
}

Status HomeServer::serve_after_writes(const Frame& frame) {
  const bool is_over = process_.ending || frame.type == type(FrameType::kFatal);
  const bool has_no_turn = is_over || frame.type == type(FrameType::kAnsweredAway);
  if (has_no_turn || (behind_writes_.empty() && is_due(frame, kUsualWriteTime)))
    return serve_in_turn(frame);
  behind_writes_bytes_ += sizeof frame + frame.payload.size();
  if (behind_writes_bytes_ > kMaxQueued)
    return malformed("too many messages are waiting for the process's output to be written");
  behind_writes_.push_back(frame);
  return {};
}

// As `serve_postponed`, not in a stop of the process.
Status HomeServer::serve_behind_writes() {
  if (process_.ending) return {};
  DROVER_CHECK(process_.writes.notice_failures(*process_.channel));
  while (!behind_writes_.empty() && !process_.ending && (process_.recalling || !stop_begun()) &&
         is_due(behind_writes_.front(), {})) {
    const Frame frame = std::move(behind_writes_.front());
    behind_writes_.pop_front();
    behind_writes_bytes_ -= sizeof frame + frame.payload.size();
    DROVER_CHECK(serve_in_turn(frame));
  }
  return {};
}

// In a recall, calls are sent back unexecuted.
bool HomeServer::is_due(const Frame& frame, std::chrono::milliseconds patience) {
  return process_.recalling || may_overtake_writes(frame) ||
         process_.writes.await_written(patience);
}

Status HomeServer::serve_in_turn(const Frame& frame) {
  CollectedWrites& writes = process_.writes;
  SecureChannel& channel = *process_.channel;
  DROVER_CHECK(writes.notice_failures(channel));
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kWrites:
      process_.effects.happened("write");
      // As a call may, a write tells others that what they have seen of the memory is old. The
      // thread that has made it is in no call.
      if (process_.view && process_.view->shows_some()) {
        const auto threads = resting();
        if (!threads.empty()) DROVER_CHECK(process_.view->take_back(*threads.front()));
      }
      DROVER_CHECK(writes.on_batch(frame));
      return writes.top_up(channel);
    case FrameType::kReturnCredit:
      return writes.on_return(frame);
    case FrameType::kAskCredit: {
      DROVER_TRY(const auto asked, decode_record<CreditAsked>(frame.payload, "credit request"));
      const bool may_have = process_.may_take_shortcuts() && !process_.recalling &&
                            !process_.ending && process_.changing_descriptors == 0;
      return writes.on_ask(asked, {process_.files, may_have, threads_.size() == 1}, channel);
    }
    default:
      return serve(frame);
  }
}

// Only in a recall can writes be left by now.
int HomeServer::exit_status_after_writes(int status) {
  constexpr int kStatusBits = 0xff;
  CollectedWrites& writes = process_.writes;
  writes.retry();
  while (!writes.await_written(kKeepalivePeriod) && !has_ended(process_.memory->pid()))
    keep_alive();
  const bool is_lost = writes.tell_of_loss();
  writes.end();
  return is_lost && (status & kStatusBits) == 0 ? 1 : status;
}

void HomeServer::notice_kill() {
  if (process_.writes.has_credit_out() && is_unreaped_zombie(process_.memory->pid()))
    process_.ending = true;
}

}  // namespace drover

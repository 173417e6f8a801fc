#include "remote-syscall/home/serving/write_barrier.h"

#include <sys/wait.h>

#include <algorithm>
#include <csignal>
#include <utility>

#include "common/keepalive.h"
#include "common/net/tls_socket.h"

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
    case FrameType::kJournal:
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
    case FrameType::kAskSemaphore:
    case FrameType::kAskToWrite:
    case FrameType::kCatchUp:
    case FrameType::kCloseNewFile:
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

Status WriteBarrier::settle() {
  writes_.retry();
  const bool written = writes_.await_written(kLastWritesPatience);
  if (auto loss = writes_.unwritten().loss()) return *std::move(loss);
  if (!written) return try_again("its output is waiting for a full pipe or a busy disk");
  return {};
}

Status WriteBarrier::check_arrived() const {
  if (writes_.is_recalling()) return unreachable("its last output has not arrived");
  return {};
}

bool WriteBarrier::kill_if_output_lost() {
  return writes_.unwritten().may_lack_bytes() && !settle() && writes_.tell_of_loss() &&
         kill(process_.memory->pid(), SIGKILL) == 0;
}

bool WriteBarrier::finish(const std::deque<Frame>& later, bool asks_guest) {
  const auto take = [&](const Frame& frame) {
    if (frame.type == type(FrameType::kWrites)) return take_batch(frame).ok();
    if (frame.type == type(FrameType::kReturnCredit)) return writes_.on_return(frame).ok();
    if (frame.type == type(FrameType::kSettleToken)) {
      const auto token = decode_record<TokenSettled>(frame.payload, "semaphore");
      return token && process_.semaphores.settle(*token);
    }
    // Who reads on is not to get input again whose output has been written.
    if (frame.type == type(FrameType::kCatchUp) && process_.ahead) {
      if (const auto message = CatchUp::decode(frame.payload))
        process_.ahead->reads.catch_up_shared(*message);
    }
    return writes_can_do_without(frame);
  };
  bool goes_on = std::ranges::all_of(std::exchange(waiting_, {}), take) &&
                 std::ranges::all_of(later, take) && asks_guest &&
                 writes_.recall_credit(*process_.channel);
  const auto deadline = std::chrono::steady_clock::now() + kLastWritesPatience;
  while (goes_on && writes_.is_recalling() && time_left(deadline).count() > 0) {
    const auto frame = process_.channel->receive_within(time_left(deadline));
    goes_on = frame && take(*frame);
  }
  writes_.retry();
  const bool complete = writes_.await_written(kLastWritesPatience) && !writes_.has_credit_out();
  writes_.end();
  process_.semaphores.put_back_tokens();
  if (process_.ahead) process_.ahead->reads.forget_all();
  return complete;
}

Status WriteBarrier::on_frame(const Frame& frame) {
  const bool is_over = process_.ending || frame.type == type(FrameType::kFatal);
  const bool has_no_turn = is_over || frame.type == type(FrameType::kAnsweredAway);
  if (has_no_turn || (waiting_.empty() && is_due(frame, kUsualWriteTime)))
    return serve_in_turn(frame);
  waiting_bytes_ += sizeof frame + frame.payload.size();
  if (waiting_bytes_ > kMaxQueued)
    return malformed("too many messages are waiting for the process's output to be written");
  waiting_.push_back(frame);
  return {};
}

// As GroupStop::serve_postponed, not in a stop of the process.
Status WriteBarrier::serve_waiting() {
  if (process_.ending) return {};
  DROVER_CHECK(writes_.notice_failures(*process_.channel));
  while (!waiting_.empty() && !process_.ending && (process_.recalling || !threads_.stop_begun()) &&
         is_due(waiting_.front(), {})) {
    const Frame frame = std::move(waiting_.front());
    waiting_.pop_front();
    waiting_bytes_ -= sizeof frame + frame.payload.size();
    DROVER_CHECK(serve_in_turn(frame));
  }
  return {};
}

// In a recall, calls are sent back unexecuted.
bool WriteBarrier::is_due(const Frame& frame, std::chrono::milliseconds patience) {
  return process_.recalling || may_overtake_writes(frame) || writes_.await_written(patience);
}

Status WriteBarrier::serve_in_turn(const Frame& frame) {
  SecureChannel& channel = *process_.channel;
  DROVER_CHECK(writes_.notice_failures(channel));
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kWrites:
      process_.effects.happened("write");
      // As a call may, a write tells others that what they have seen of the memory is old. The
      // thread that has made it is in no call.
      if (process_.view && process_.view->shows_some()) {
        const auto threads = threads_.resting();
        if (!threads.empty()) DROVER_CHECK(process_.view->take_back(*threads.front()));
      }
      DROVER_CHECK(take_batch(frame));
      return writes_.top_up(channel);
    case FrameType::kReturnCredit:
      return writes_.on_return(frame);
    case FrameType::kCloseNewFile: {
      DROVER_TRY(const auto closed, decode_record<NewFileClosed>(frame.payload, "close"));
      const std::optional<struct stat> file = writes_.close_new_file(closed);
      if (file && process_.ahead) process_.ahead->lookups.note_written(*file);
      return {};
    }
    case FrameType::kAskCredit: {
      DROVER_TRY(const auto asked, decode_record<CreditAsked>(frame.payload, "credit request"));
      const bool may_have = process_.allows_shortcuts && !process_.recalling && !process_.ending &&
                            process_.changing_descriptors == 0;
      const bool fills = std::ranges::any_of(threads_.all(), &HomeThread::may_be_filling_pipe);
      return writes_.on_ask(asked, {process_.files, may_have, threads_.all().size() == 1, fills},
                            channel);
    }
    default:
      return serve_(frame);
  }
}

// Only in a recall can writes be left by now.
int WriteBarrier::exit_status_after_writes(int status) {
  constexpr int kStatusBits = 0xff;
  writes_.retry();
  while (!writes_.await_written(kKeepalivePeriod) && !has_ended(process_.memory->pid()))
    keep_alive();
  const bool is_lost = writes_.tell_of_loss();
  writes_.end();
  return is_lost && (status & kStatusBits) == 0 ? 1 : status;
}

void WriteBarrier::notice_kill() {
  if (writes_.has_credit_out() && is_unreaped_zombie(process_.memory->pid()))
    process_.ending = true;
}

Status WriteBarrier::take_batch(const Frame& frame) {
  return writes_.on_batch(frame, [this](int fd, bool is_sequential) {
    if (process_.observer) process_.observer->before_collected_write(fd, is_sequential);
  });
}

}  // namespace drover

#include "remote-syscall/home/serving/group_stop.h"

#include <algorithm>

namespace drover {
namespace {

/// What threads can say before they hear of a stop: each may be in a call, with all of its data.
constexpr std::size_t kMostPostponed = kMaxQueued;

/// That takes no thread of P, and its parent may read on during the stop.
bool only_tells_offsets(const Frame& frame) {
  if (frame.type != type(FrameType::kCatchUp)) return false;
  const auto message = CatchUp::decode(frame.payload);
  return message && std::ranges::all_of(message->steps, [](const FileStep& step) {
           return step.kind == FileStep::kSeek;
         });
}

/// A guest sends one with each heartbeat, however long the stop lasts. The next one includes it.
bool is_routine_report(const Frame& frame) {
  if (frame.type != type(FrameType::kCpuUsed)) return false;
  const auto message = CpuUsedMessage::decode(frame.payload);
  return message && message->rang == 0 && message->threads.empty();
}

}  // namespace

void GroupStop::begin_anew() {
  told_ = threads_.stop_begun();
  std::erase_if(postponed_, is_routine_report);
}

bool GroupStop::has_postponed() const {
  return !std::ranges::all_of(postponed_, is_routine_report);
}

Status GroupStop::follow(const NoticeEnd& notice_end) {
  if (process_.recalling || process_.ending) return {};
  if (!threads_.stop_begun()) {
    if (told_ || !postponed_.empty()) return tell_of_end(notice_end);
    for (HomeThread& thread : threads_.all()) DROVER_CHECK(thread.mirror().end_unblocking());
    return {};
  }
  const bool complete = std::ranges::all_of(*process_.threads, &HollowThread::has_joined_stop);
  if (!complete || process_.event || std::exchange(told_, true)) return {};
  return process_.channel->send(type(FrameType::kStop), {});
}

Status GroupStop::tell_of_end(const NoticeEnd& notice_end) {
  for (HomeThread& thread : threads_.all()) DROVER_CHECK(thread.mirror().continue_after_stop());
  DROVER_CHECK(notice_end());
  // One of those signals may have ended it, or stop it.
  if (process_.ending || threads_.stop_begun()) return {};
  if (std::exchange(told_, false)) {
    DROVER_TRY(const bool may_run, process_.before_news());
    if (may_run) DROVER_CHECK(process_.channel->send(type(FrameType::kContinue), {}));
  }
  DROVER_CHECK(serve_postponed());
  return notice_end();
}

bool GroupStop::holds_back(const Frame& frame) const {
  if (process_.recalling || process_.ending) return false;
  if (frame.type == type(FrameType::kFatal)) return false;         // nothing waits any more
  if (frame.type == type(FrameType::kAnsweredAway)) return false;  // statistics
  if (postponed_.empty() && !threads_.stop_begun()) return false;
  return has_postponed() || !only_tells_offsets(frame);
}

Status GroupStop::postpone(const Frame& frame) {
  if (is_routine_report(frame) && !postponed_.empty() && is_routine_report(postponed_.back())) {
    postponed_.back() = frame;
    return {};
  }
  postponed_bytes_ += sizeof frame + frame.payload.size();
  if (postponed_bytes_ > kMostPostponed)
    return malformed("the remote process keeps running although it should be stopped");
  postponed_.push_back(frame);
  return {};
}

// But not beyond the next stop.
Status GroupStop::serve_postponed() {
  while (!postponed_.empty() && !process_.ending &&
         (process_.recalling || !threads_.stop_begun())) {
    const Frame frame = std::move(postponed_.front());
    postponed_.pop_front();
    DROVER_CHECK(barrier_.on_frame(frame));
  }
  if (postponed_.empty()) postponed_bytes_ = 0;
  return {};
}

}  // namespace drover

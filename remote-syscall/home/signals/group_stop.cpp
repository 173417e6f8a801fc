// A stop of the whole process by a signal, while it is away. P's threads take part in it by
// themselves (hollow_thread.h). Once all of them have, the body is told to stand still, and when P
// goes on, so does the body, after it has been told of the signals that have come meanwhile. What
// the body said before it heard of the stop, it said a little late: that waits for the end of the
// stop.
#include <algorithm>

#include "remote-syscall/home/server.h"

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

}  // namespace

bool HomeServer::stop_begun() const {
  return std::ranges::any_of(*process_.threads, &HollowThread::in_group_stop);
}

Status HomeServer::follow_stop() {
  if (process_.recalling || process_.ending) return {};
  if (!stop_begun()) {
    if (told_of_stop_ || !postponed_.empty()) return tell_of_end_of_stop();
    for (HomeThread& thread : threads_) DROVER_CHECK(thread.mirror().end_unblocking());
    return {};
  }
  const bool complete = std::ranges::all_of(*process_.threads, &HollowThread::has_joined_stop);
  return complete && !told_of_stop_ ? tell_of_stop() : Status{};
}

Status HomeServer::tell_of_stop() {
  if (process_.event) return {};
  told_of_stop_ = true;
  return process_.channel->send(type(FrameType::kStop), {});
}

Status HomeServer::tell_of_end_of_stop() {
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.mirror().continue_after_stop());
  DROVER_CHECK(notice_end());
  if (process_.ending || stop_begun()) return {};  // one of those signals has ended it, or stops it
  if (std::exchange(told_of_stop_, false)) {
    DROVER_TRY(const bool may_run, process_.before_news());
    if (may_run) DROVER_CHECK(process_.channel->send(type(FrameType::kContinue), {}));
  }
  DROVER_CHECK(serve_postponed());
  return notice_end();
}

bool HomeServer::waits_for_end_of_stop(const Frame& frame) const {
  if (process_.recalling || process_.ending) return false;
  if (frame.type == type(FrameType::kFatal)) return false;  // nothing waits any more
  return !postponed_.empty() || (stop_begun() && !only_tells_offsets(frame));
}

Status HomeServer::postpone(const Frame& frame) {
  postponed_bytes_ += sizeof frame + frame.payload.size();
  if (postponed_bytes_ > kMostPostponed)
    return malformed("the remote process keeps running although it should be stopped");
  postponed_.push_back(frame);
  return {};
}

// But not beyond the next stop.
Status HomeServer::serve_postponed() {
  while (!postponed_.empty() && !process_.ending && (process_.recalling || !stop_begun())) {
    const Frame frame = std::move(postponed_.front());
    postponed_.pop_front();
    DROVER_CHECK(serve_after_writes(frame));
  }
  if (postponed_.empty()) postponed_bytes_ = 0;
  return {};
}

}  // namespace drover

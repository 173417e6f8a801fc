// A stop of the whole process by a signal, while it is away. P's threads take part in it by
// themselves (hollow_thread.h). Once all of them have, the body is told to stand still, and when P
// goes on, so does the body, after it has been told of the signals that have come meanwhile. What
// the body said before it heard of the stop, it said a little late: that waits for the end of the
// stop.
#pragma once

#include "remote-syscall/home/serving/write_barrier.h"

namespace drover {

class GroupStop {
 public:
  /// Called after steps that may have ended the process.
  using NoticeEnd = std::function<Status()>;

  /// All outlive this.
  GroupStop(HomeProcess& process, HomeThreadGroup& threads, WriteBarrier& barrier, bool told)
      : process_(process), threads_(threads), barrier_(barrier), told_(told) {}

  /// Tells the body if P has stopped or gone on.
  Status follow(const NoticeEnd& notice_end);
  /// The body has been told to stand still.
  bool is_told() const { return told_; }
  /// There is another body, which has been told if a stop has begun.
  void begin_anew();

  /// Whether a frame is to wait for the end of the stop.
  bool holds_back(const Frame& frame) const;
  Status postpone(const Frame& frame);
  Status serve_postponed();
  /// Other than a report of CPU time, which is lost with its body.
  bool has_postponed() const;
  std::deque<Frame> take_postponed() { return std::exchange(postponed_, {}); }

 private:
  Status tell_of_end(const NoticeEnd& notice_end);

  HomeProcess& process_;
  HomeThreadGroup& threads_;
  WriteBarrier& barrier_;
  bool told_;
  std::deque<Frame> postponed_;
  std::size_t postponed_bytes_ = 0;
};

}  // namespace drover

// Whatever a process does after a collected write comes after it at home, too: frames wait, in
// order, until the bytes before them are written. So do its homecoming, and the news of its end.
#pragma once

#include <deque>
#include <functional>

#include "remote-syscall/home/threads/thread_group.h"

namespace drover {

class WriteBarrier {
 public:
  using Serve = std::function<Status(const Frame&)>;

  /// Both outlive this. `serve` gets the frames that are not about writes, each in its turn.
  WriteBarrier(HomeProcess& process, HomeThreadGroup& threads, Serve serve)
      : process_(process), threads_(threads), serve_(std::move(serve)) {}

  /// Serves it, or lets it wait.
  Status on_frame(const Frame& frame);
  /// Serves those whose turn has come.
  Status serve_waiting();
  bool has_waiting() const { return !waiting_.empty(); }

  /// As CollectedWrites::add_to_pipe.
  Status write_behind(int fd, Bytes data) { return writes_.add_to_pipe(fd, std::move(data)); }

  /// Waits a little for writes that have arrived. An error if P cannot be let go: some are left, or
  /// one has failed, and the exit status of a process that is free could be 0.
  Status settle();
  /// For a process that has to come home: kills it if one still fails. Whether it did.
  bool kill_if_output_lost();
  /// In a recall: an error if the guest may still have some.
  Status check_arrived() const;
  /// As HomeServer::finish_writes. `later`: frames that have arrived, but not come here.
  bool finish(const std::deque<Frame>& later, bool asks_guest);
  /// The program exits: waits for its writes. The status is not 0 if one has failed.
  int exit_status_after_writes(int status);
  /// Sees that P has been killed without waiting for it, which would tell its parent.
  void notice_kill();

 private:
  bool is_due(const Frame& frame, std::chrono::milliseconds patience);
  Status take_batch(const Frame& frame);
  Status serve_in_turn(const Frame& frame);

  HomeProcess& process_;
  CollectedWrites& writes_ = process_.writes;
  HomeThreadGroup& threads_;
  Serve serve_;
  std::deque<Frame> waiting_;
  std::size_t waiting_bytes_ = 0;
};

}  // namespace drover

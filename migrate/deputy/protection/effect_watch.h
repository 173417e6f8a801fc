// What a protected process does that a rerun could not take back, as far as home can tell.
#pragma once

#include <set>

#include "migrate/deputy/protection/stored_process.h"
#include "migrate/deputy/protection/unread_output.h"
#include "remote-syscall/home/process/process.h"

namespace drover {

class EffectWatch final : public CallObserver {
 public:
  /// The references outlive this. `threads` are P's.
  EffectWatch(pid_t pid, HomeFiles& files, const std::list<HollowThread>& threads,
              const StoredProcess& stored)
      : pid_(pid), files_(files), threads_(threads), stored_(stored) {}

  void before_call(std::int32_t tid, const CallRequest& request) override;
  void before_collected_write(int fd, bool is_sequential) override;

  UnreadOutput& output() { return output_; }
  /// Whether a rerun would have to repeat the bytes that are written there.
  bool is_irrevocable(int fd);
  /// Whether several threads have passed barriers since the image, and none has for a moment.
  bool has_burst_ended() const;
  void note_new_image() { passers_.clear(); }
  /// Positions count from 0 again.
  void note_hop() {
    output_.forget_all();
    output_.deleted_since(UINT64_MAX);
  }

 private:
  bool is_own_pipe(int fd, const struct statx& pipe) const;
  bool is_own_socket(int fd) const;

  pid_t pid_;
  HomeFiles& files_;
  const std::list<HollowThread>& threads_;
  const StoredProcess& stored_;
  UnreadOutput output_{pid_, files_};
  std::set<std::int32_t> passers_;  // two at most
  std::chrono::steady_clock::time_point passed_at_;
};

}  // namespace drover

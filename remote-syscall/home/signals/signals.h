// The signals that were taken from a thread of P for its body's thread: those that this has been
// told of, and those that it has not yet.
#pragma once

#include <csignal>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "common/result.h"
#include "remote-syscall/home/calls/call.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/process.h"

namespace drover {

class HomeSignals {
 public:
  /// All outlive this.
  HomeSignals(HollowThread& thread, HomeProcess& process, HomeCall& call)
      : thread_(&thread), process_(&process), call_(&call) {}

  /// Sends a signal to the body's thread.
  Status tell(const siginfo_t& info);
  /// Tells those of `untold` that the program has a handler for.
  Status tell_untold();
  /// Signals taken from P that the body has not been told of, oldest first.
  std::vector<siginfo_t>& untold() { return untold_; }
  const std::vector<siginfo_t>& untold() const { return untold_; }

  /// How many have been told over this channel.
  std::uint32_t count_told() const { return signals_told_; }
  /// The body's thread says that it has seen so many.
  void note_seen(std::uint64_t signals);
  /// Of those that it has not seen, gives up the ones that it blocks now, oldest first.
  std::vector<siginfo_t> take_unseen(SignalMask blocked);
  /// The channel leads to another body now, or to none: the count begins again.
  void begin_anew();

  /// Whether it has been told of this signal, and blocks it since: so its handler runs.
  bool handles(int signal) const { return (handled_ & signal_bit(signal)) != 0; }
  /// The body's thread has this mask now.
  void note_mask(SignalMask mask) { handled_ &= mask; }

  /// The mask of a change that the body's thread waits to have answered. What is told meanwhile is
  /// told although it is blocked.
  std::optional<SignalMask> unanswered_mask() const { return unanswered_mask_; }
  void set_unanswered_mask(std::optional<SignalMask> mask) { unanswered_mask_ = mask; }
  /// Whether those are being told that were pending and are not blocked: the same holds for them,
  /// and they are told even in a recall.
  bool is_telling_pending() const { return telling_pending_; }
  void set_telling_pending(bool telling) { telling_pending_ = telling; }

  /// A signal has been taken from P, whatever becomes of it.
  void note_taken(const siginfo_t& info);
  /// Of those since `clear_taken`, the ones that are not pending a second time.
  SignalMask taken() const { return taken_; }
  void clear_taken() { taken_ = 0; }

 private:
  struct Told {
    std::uint64_t number;  // over this channel, from 1 on
    siginfo_t info;
  };

  HollowThread* thread_;
  HomeProcess* process_;
  HomeCall* call_;
  std::vector<siginfo_t> untold_;
  std::uint32_t signals_told_ = 0;
  std::deque<Told> in_flight_;  // as far as we know
  SignalMask handled_ = 0;
  std::optional<SignalMask> unanswered_mask_;
  bool telling_pending_ = false;
  SignalMask taken_ = 0;
};

}  // namespace drover

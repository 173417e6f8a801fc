// Finds the thread of P that makes a call of ours when a timer expires while the body runs.
#pragma once

#include <list>
#include <optional>

#include "remote-syscall/table/marshal.h"

namespace drover {

class HomeThread;

class TimerSenders {
 public:
  /// For a handler to come to its end: ticks of the timer's clock.
  static constexpr std::uint64_t kPatience = 10;

  TimerSenders(std::list<HomeThread>& threads, std::int32_t user)
      : threads_(threads), user_(user) {}

  /// The thread that is to make P send itself a signal: the kernel gives it to the one that sends
  /// it, if that takes it. `user`, if it takes it: at home it would have been found using the CPU,
  /// so that a call which it is in by now is one that the signal comes upon. If it still handles
  /// the last one, which at home it would have done long since, it is waited for, when `patient`.
  /// Nobody: nobody can, yet.
  HomeThread* for_process(int signal, bool patient) const;
  /// For a signal to that one thread: anybody sends it.
  HomeThread* for_thread(std::int32_t target) const;
  /// Any that is in no call, if there is one.
  HomeThread* idle() const;
  /// Whether it has been sent.
  Result<bool> send_to_process(int signal, bool patient) const;

  /// Has `thread` make a call whose third argument leads to `record`. Nothing if there is none, if
  /// it is in a call, which is told to stop, or if a signal came.
  static Result<std::optional<std::int64_t>> call(HomeThread* thread, int number, unsigned first,
                                                  unsigned second, Bytes record);

 private:
  std::list<HomeThread>& threads_;
  std::int32_t user_;
};

}  // namespace drover

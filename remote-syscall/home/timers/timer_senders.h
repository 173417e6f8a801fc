// Finds the thread of P that makes a call of ours when a timer expires while the body runs.
#pragma once

#include <optional>

#include "remote-syscall/table/marshal.h"

namespace drover {

class TimerSenders {
 public:
  /// A thread's ID as it sees itself, or nobody.
  using Sender = std::optional<std::int32_t>;
  /// For a handler to come to its end: ticks of the timer's clock.
  static constexpr std::uint64_t kPatience = 10;

  virtual ~TimerSenders() = default;

  /// The thread that is to make P send itself a signal: the kernel gives it to the one that sends
  /// it, if that takes it. The one that has used the CPU last, if it takes it: at home it would
  /// have been found using it, so that a call which it is in by now is one that the signal comes
  /// upon. If it still handles the last one, which at home it would have done long since, it is
  /// waited for, when `patient`. Nobody: nobody can, yet.
  virtual Sender for_process(int signal, bool patient) const = 0;
  /// For a signal to that one thread: anybody sends it.
  virtual Sender for_thread(std::int32_t target) const = 0;
  /// Any that is in no call, if there is one.
  virtual Sender idle() const = 0;
  /// Whether it has been sent.
  virtual Result<bool> send_to_process(int signal, bool patient) const = 0;

  /// Has `sender` make a call whose third argument leads to `record`. Nothing if there is none, if
  /// it is in a call, which is told to stop, or if a signal came.
  virtual Result<std::optional<std::int64_t>> call(Sender sender, int number, unsigned first,
                                                   unsigned second, Bytes record) const = 0;
};

}  // namespace drover

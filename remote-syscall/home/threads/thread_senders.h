// The threads of P, as its CPU timers use them.
#pragma once

#include <list>

#include "remote-syscall/home/threads/thread.h"
#include "remote-syscall/home/timers/timer_senders.h"

namespace drover {

class ThreadSenders final : public TimerSenders {
 public:
  /// `user`: the one that has used the CPU last.
  ThreadSenders(std::list<HomeThread>& threads, std::int32_t user)
      : threads_(threads), user_(user) {}

  Sender for_process(int signal, bool patient) const override;
  Sender for_thread(std::int32_t target) const override { return idle().value_or(target); }
  Sender idle() const override;
  Result<bool> send_to_process(int signal, bool patient) const override;
  Result<std::optional<std::int64_t>> call(Sender sender, int number, unsigned first,
                                           unsigned second, Bytes record) const override;

 private:
  std::list<HomeThread>& threads_;
  std::int32_t user_;
};

}  // namespace drover

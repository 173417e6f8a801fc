#include "remote-syscall/home/timers/timer_senders.h"

#include <sys/syscall.h>

#include <algorithm>

#include "remote-syscall/home/threads/thread.h"

namespace drover {
namespace {

bool blocks(const HomeThread& thread, int signal) {
  const auto mask = blocked_signals(thread.tid());
  return !mask || (*mask & signal_bit(signal)) != 0;
}

}  // namespace

HomeThread* TimerSenders::for_process(int signal, bool patient) const {
  HomeThread* first = nullptr;
  HomeThread* taking = nullptr;
  for (HomeThread& thread : threads_) {
    const bool takes = !blocks(thread, signal);
    if (thread.inner_tid() == user_ && takes) return &thread;
    if (thread.inner_tid() == user_ && patient && thread.signals().handles(signal)) return nullptr;
    if (!thread.idle()) continue;
    if (!first) first = &thread;
    if (!taking && takes) taking = &thread;
  }
  return taking ? taking : first;
}

HomeThread* TimerSenders::for_thread(std::int32_t target) const {
  if (HomeThread* const any = idle()) return any;
  const auto itself = std::ranges::find(threads_, target, &HomeThread::inner_tid);
  return itself == threads_.end() ? nullptr : &*itself;
}

HomeThread* TimerSenders::idle() const {
  const auto found = std::ranges::find_if(threads_, &HomeThread::idle);
  return found == threads_.end() ? nullptr : &*found;
}

// As the kernel's own (SEND_SIG_PRIV): who sends it to itself by its own id sends it to its
// process.
Result<bool> TimerSenders::send_to_process(int signal, bool patient) const {
  HomeThread* const thread = for_process(signal, patient);
  if (!thread) return false;
  siginfo_t info{};
  info.si_signo = signal;
  info.si_code = SI_KERNEL;
  DROVER_TRY(const auto result,
             call(thread, SYS_rt_sigqueueinfo, thread->inner_tid(), signal, encode_record(info)));
  return result.has_value();
}

Result<std::optional<std::int64_t>> TimerSenders::call(HomeThread* thread, int number,
                                                       unsigned first, unsigned second,
                                                       Bytes record) {
  if (!thread || !thread->idle()) {
    if (thread) DROVER_CHECK(thread->disturb());
    return std::optional<std::int64_t>();
  }
  CallRequest request;
  request.number = number;
  request.arguments = {first, second};
  request.relocations = {{Relocation::kArgument + 2, 0}};
  request.layout_size = static_cast<std::uint32_t>(record.size());
  request.data = std::move(record);
  return thread->make_own_call(request);
}

}  // namespace drover

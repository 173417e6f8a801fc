#include "remote-syscall/home/threads/thread_senders.h"

#include <sys/syscall.h>

#include <algorithm>

namespace drover {
namespace {

bool blocks(const HomeThread& thread, int signal) {
  const auto mask = blocked_signals(thread.tid());
  return !mask || (*mask & signal_bit(signal)) != 0;
}

}  // namespace

TimerSenders::Sender ThreadSenders::for_process(int signal, bool patient) const {
  Sender first, taking;
  for (HomeThread& thread : threads_) {
    const bool takes = !blocks(thread, signal);
    if (thread.inner_tid() == user_ && takes) return user_;
    if (thread.inner_tid() == user_ && patient && thread.signals().handles(signal)) return {};
    if (!thread.idle()) continue;
    if (!first) first = thread.inner_tid();
    if (!taking && takes) taking = thread.inner_tid();
  }
  return taking ? taking : first;
}

TimerSenders::Sender ThreadSenders::idle() const {
  const auto found = std::ranges::find_if(threads_, &HomeThread::idle);
  return found == threads_.end() ? Sender() : found->inner_tid();
}

// As the kernel's own (SEND_SIG_PRIV): who sends it to itself by its own id sends it to its
// process.
Result<bool> ThreadSenders::send_to_process(int signal, bool patient) const {
  const Sender thread = for_process(signal, patient);
  if (!thread) return false;
  siginfo_t info{};
  info.si_signo = signal;
  info.si_code = SI_KERNEL;
  DROVER_TRY(const auto result,
             call(thread, SYS_rt_sigqueueinfo, *thread, signal, encode_record(info)));
  return result.has_value();
}

Result<std::optional<std::int64_t>> ThreadSenders::call(Sender sender, int number, unsigned first,
                                                        unsigned second, Bytes record) const {
  const auto thread =
      std::ranges::find_if(threads_, [&](const auto& one) { return one.inner_tid() == sender; });
  if (thread == threads_.end() || !thread->idle()) {
    if (thread != threads_.end()) DROVER_CHECK(thread->disturb());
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

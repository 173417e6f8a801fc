#include "remote-syscall/home/threads/thread_group.h"

#include <algorithm>
#include <iterator>

#include "common/process/tracing/changed_threads.h"

namespace drover {

HomeThreadGroup::HomeThreadGroup(HomeProcess& process) : process_(process) {
  for (HollowThread& thread : *process.threads) threads_.emplace_back(thread, process);
}

Result<HomeThread*> HomeThreadGroup::find(pid_t tid) {
  for (HomeThread& thread : threads_) {
    if (thread.inner_tid() == tid) return &thread;
  }
  return malformed("message from thread " + std::to_string(tid) +
                   ", which does not belong to the process");
}

void HomeThreadGroup::add_new() {
  if (HollowThread* const made = std::exchange(process_.made, nullptr)) {
    threads_.emplace_back(*made, process_);
  }
}

// What it was to have of the process's signals, another one has.
Status HomeThreadGroup::end(HomeThread& thread) {
  process_.effects.happened("the exit of a thread");
  DROVER_CHECK(thread.exit());
  for (const siginfo_t& info : thread.signals().untold()) {
    if (!is_for_thread(info, leader().inner_tid())) leader().signals().untold().push_back(info);
  }
  process_.timers.thread_ended(thread.inner_tid());
  process_.rooms.take_back(thread.tid());
  const HollowThread* const hollow = &thread.hollow();
  threads_.remove_if([&](const HomeThread& other) { return &other == &thread; });
  process_.threads->remove_if([&](const HollowThread& other) { return &other == hollow; });
  return {};
}

Status HomeThreadGroup::keep_only(const ThreadsMessage& message) {
  for (auto next = std::next(threads_.begin()); next != threads_.end();) {
    HomeThread& thread = *next++;
    const bool lives = std::ranges::find(message.tids, thread.inner_tid()) != message.tids.end();
    if (!lives) DROVER_CHECK(end(thread));
  }
  return {};
}

Status HomeThreadGroup::look(bool child_signalled) {
  for (HomeThread& thread : threads_) {
    if (thread.hollow().has_untaken() || thread.gives_back() || !thread.without_room().empty())
      DROVER_CHECK(thread.look());
  }
  // The leader is waited for only after the last writes: then the parent sees the end.
  const auto look_at = [this](HomeThread& thread) {
    Status looked = thread.look();
    if (thread.hollow().state() == HollowThread::State::kGone) process_.ending = true;
    return looked;
  };
  return child_signalled ? look_at_changed(threads_, &HomeThread::tid, look_at) : Status{};
}

Status HomeThreadGroup::rest() {
  const bool in_group_stop = stop_begun();
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.parking().park_if_due(in_group_stop));
  return {};
}

std::optional<std::chrono::milliseconds> HomeThreadGroup::time_until_park() const {
  std::optional<std::chrono::nanoseconds> least;
  for (const HomeThread& thread : threads_) {
    const auto patience = thread.parking().time_until_park();
    if (patience && (!least || *patience < *least)) least = patience;
  }
  if (!least) return std::nullopt;
  return std::chrono::ceil<std::chrono::milliseconds>(*least);
}

void HomeThreadGroup::await_call(pid_t tid) {
  if (const auto found = find(tid)) (*found)->parking().await_call();
}

std::vector<HollowThread*> HomeThreadGroup::resting() {
  std::vector<HollowThread*> found;
  for (HomeThread& thread : threads_) {
    const auto state = thread.hollow().state();
    const bool rests =
        state == HollowThread::State::kParked || state == HollowThread::State::kStopped;
    if (rests) found.push_back(&thread.hollow());
  }
  return found;
}

bool HomeThreadGroup::stop_begun() const {
  return std::ranges::any_of(*process_.threads, &HollowThread::in_group_stop);
}

Status HomeThreadGroup::park() {
  for (HomeThread& thread : threads_) DROVER_CHECK(thread.hollow().park());
  return {};
}

// What was taken from the thread since, and has not been told, comes after them.
Status HomeThreadGroup::take_back(pid_t tid, std::vector<siginfo_t> infos) {
  for (const siginfo_t& info : infos) {
    process_.effects.happened("signal " + std::to_string(info.si_signo));
  }
  const auto told = find(tid);
  SignalMask kinds = 0;
  for (const siginfo_t& info : infos) kinds |= signal_bit(info.si_signo);
  if (told) {
    const auto is_younger = [&](const siginfo_t& other) {
      return (kinds & signal_bit(other.si_signo)) != 0;
    };
    std::ranges::copy_if((*told)->signals().untold(), std::back_inserter(infos), is_younger);
    std::erase_if((*told)->signals().untold(), is_younger);
  }
  std::vector<siginfo_t> to_process;
  std::erase_if(infos, [&](const siginfo_t& info) {
    const bool goes = !is_for_thread(info, leader().inner_tid());
    if (goes) to_process.push_back(info);
    return goes;
  });
  if (!to_process.empty()) DROVER_CHECK(leader().take_back(to_process));
  // What is sent to a thread ends with it.
  return told && !infos.empty() ? (*told)->take_back(infos) : Status{};
}

std::vector<siginfo_t> HomeThreadGroup::untold(pid_t tid) const {
  for (const HomeThread& thread : threads_) {
    if (thread.inner_tid() != tid) continue;
    std::vector<siginfo_t> all = thread.without_room();
    all.insert(all.end(), thread.signals().untold().begin(), thread.signals().untold().end());
    return all;
  }
  return {};
}

void HomeThreadGroup::add_unforwarded(pid_t tid, const std::vector<siginfo_t>& infos) {
  const auto found = find(tid);
  if (!found) return;
  std::vector<siginfo_t>& untold = (*found)->signals().untold();
  untold.insert(untold.end(), infos.begin(), infos.end());
}

}  // namespace drover

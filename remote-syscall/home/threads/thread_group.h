// All threads of P that have not ended, as home serves them. They are known by their inner ids.
#pragma once

#include <list>
#include <vector>

#include "remote-syscall/home/threads/thread.h"

namespace drover {

class HomeThreadGroup {
 public:
  /// `process` outlives this.
  explicit HomeThreadGroup(HomeProcess& process);

  std::list<HomeThread>& all() { return threads_; }
  HomeThread& leader() { return threads_.front(); }
  Result<HomeThread*> find(pid_t tid);
  /// Takes up the one that a call has just made, if any.
  void add_new();
  /// Has one exit that is not the leading one.
  Status end(HomeThread& thread);
  /// The same of those that the body does not have.
  Status keep_only(const ThreadsMessage& message);
  /// Takes up what has happened to them. The kernel is asked only if `child_signalled`.
  Status look(bool child_signalled);

  /// Lets threads of P that have no call under way wait for signals.
  Status rest();
  /// For how long it is well that threads are stopped and would not notice a signal: then it is to
  /// `rest`. Nothing if none is.
  std::optional<std::chrono::milliseconds> time_until_park() const;
  /// The thread of the body is in a call that a move has disturbed, and goes on with it.
  void await_call(pid_t tid);
  /// Threads of P that are in no call.
  std::vector<HollowThread*> resting();
  /// A signal stops the process, or at least some of its threads so far.
  bool stop_begun() const;
  Status park();

  /// Signals that the thread of the body could not take: they are pending in P again.
  Status take_back(pid_t tid, std::vector<siginfo_t> infos);
  /// Signals taken from a thread of P that the body has not been told of.
  std::vector<siginfo_t> untold(pid_t tid) const;
  /// Signals that waited for a thread of P, and wait no more: the body is told of them if P stays
  /// away.
  void add_unforwarded(pid_t tid, const std::vector<siginfo_t>& infos);

 private:
  HomeProcess& process_;
  std::list<HomeThread> threads_;
};

}  // namespace drover

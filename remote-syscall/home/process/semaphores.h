// Home's side of the shortcuts on semaphores (docs/protocol.md, "Semaphores").
#pragma once

#include <optional>

#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/semaphore_messages.h"

namespace drover {

struct HomeProcess;

class HomeSemaphores {
 public:
  /// `process` outlives this.
  explicit HomeSemaphores(HomeProcess& process) : process_(&process) {}

  /// Only the last one is answered.
  void on_ask(const SemaphoreAsked& asked) { asked_ = asked; }
  /// Executes a run without P, if it only loads the semaphore that is asked for: whether it did.
  bool load(const HollowThread& thread, MemoryAccess& access);
  /// Tells the state that the thread has asked for, if it may know that. To be called when its
  /// request has been executed, before HomeProcess::before_news.
  Status before_reply(const HollowThread& thread);
  /// Has the stopped thread make the addition, whatever signals wait: the program is past it.
  Status add(HollowThread& thread, const SemaphoreAddition& addition);

  /// Whether the supervisor may make additions of which nothing is known here yet.
  bool are_in_use() const { return are_in_use_; }
  /// The channel leads to another supervisor now.
  void begin_anew() { *this = HomeSemaphores(*process_); }

 private:
  std::optional<SemaphoreState> read_asked(const HollowThread& thread) const;

  HomeProcess* process_;
  std::optional<SemaphoreAsked> asked_;
  std::optional<SemaphoreState> loaded_;  // by the request that is about to get its reply
  bool has_spared_p_ = false;             // in the last access
  bool are_in_use_ = false;
};

}  // namespace drover

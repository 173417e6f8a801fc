// The children of vfork(2) that a process has while away, until they execute a program or end
// (vfork_messages.h). They die with the deputy, as P does: their memory is the body's.
//
// A child of fork(2) is made without an exit signal, so that wait(2) does not see it. Its exec
// makes it an ordinary child (de_thread in the kernel's fs/exec.c); without one it can be removed
// unnoticed.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <list>
#include <optional>
#include <vector>

#include "remote-syscall/home/children/hollow_child.h"
#include "remote-syscall/home/children/new_programs.h"
#include "remote-syscall/home/process/process.h"

namespace drover {

class VforkChildren {
 public:
  using Clock = std::chrono::steady_clock;
  /// A child, and the thread of P that has to wait for it.
  struct Family {
    pid_t parent;
    pid_t child;
  };

  /// `process` outlives this.
  explicit VforkChildren(HomeProcess& process) : process_(&process) {}

  /// Executes a call that `asks_for_child`, in a stopped thread. Its result: a MadeChild, or a
  /// negative errno.
  Result<std::int64_t> make(const HollowThread& parent, const CallRequest& request);
  /// kChildCall and kChildState.
  Status on_frame(const Frame& frame);
  /// Takes up what has happened to them.
  Status look();
  /// For a move: calls under way are given up, or their results sent.
  Status stop();
  /// After that, while P's threads are stopped: removes the children of fork(2).
  Status undo_forks();

  NewPrograms& new_programs() { return new_programs_; }

  bool empty() const { return children_.empty(); }
  /// Whether `undo_forks` would leave none.
  bool are_tentative() const { return std::ranges::all_of(children_, &Child::is_tentative); }
  /// A move waits until there are none: threads that ask for another are held for that move.
  void set_awaited(bool awaited) { awaited_ = awaited; }
  bool awaited() const { return awaited_; }
  /// Those that go on at home. An error unless the guest has told how, since `stop`.
  Result<std::vector<Family>> coming_home() const;
  /// P has its memory: they go on untraced.
  void let_go();

 private:
  struct Child {
    HollowChild hollow;
    std::int32_t inner_pid = 0;
    bool is_by_fork;
    std::optional<CallRequest> call = {};  // that the guest waits for
    ChildActions actions = {};             // that go with it
    bool started = false;                  // it has been
    Clock::time_point heard = Clock::now();
    bool loaded = false;

    /// Only `undo_forks` takes it off the list.
    bool is_tentative() const { return is_by_fork && !hollow.has_executed(); }
  };

  Child* find(std::int32_t pid);
  Status on_call(Child& child, ChildCall call);
  Status on_state(Child& child, const ChildState& state);
  Status settle(Child& child);
  Result<bool> reap(const Child& child) const;
  HollowThread* parent_of(const Child& child) const;
  Status start_call(Child& child);
  Status finish_call(Child& child, std::int64_t result);
  Status force_home(Child& child);
  Status reply(Child& child, ChildReply::End end, std::int64_t result);
  static void kill_if_failed(Child& child, const Status& step);

  HomeProcess* process_;
  std::list<Child> children_;  // one for each thread at most
  NewPrograms new_programs_;
  bool awaited_ = false;
};

}  // namespace drover

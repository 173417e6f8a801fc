// The deputy: the program at home that holds a process which is away, executes its calls there
// and moves it on or home. This is its loop, and the parts that outlast a state (states/state.h).
#pragma once

#include "common/freezer_watch.h"
#include "migrate/debug_switch.h"
#include "migrate/deputy/files/digested_files.h"
#include "migrate/deputy/homecoming/home_room.h"
#include "migrate/deputy/homecoming/memory_wait.h"
#include "migrate/deputy/recovery/recovery.h"
#include "migrate/deputy/seccomp/read_filters.h"
#include "migrate/deputy/serving/served_process.h"
#include "migrate/deputy/serving/serving_niceness.h"
#include "migrate/deputy/states/state.h"

namespace drover {

class Deputy {
 public:
  struct Node {
    std::string name;
    KnownDigests digests;
    OrderTable lookup_orders;  ///< until the process is away
    DebugFollower debug;
  };
  struct Order {
    order::DeputyOrder what;  ///< empty if it is malformed
    std::vector<OwnedFd> fds;
  };
  /// Each call costs one turn or two, so nothing is read that poll has not found ready.
  struct Ready {
    bool work = true;    ///< more can be done at once
    bool frames = true;  ///< of the guest
    bool child = true;   ///< a SIGCHLD has been taken, and no look at P since
    bool faults = true;  ///< of the view
  };

  /// `control` is the socket to migrated, which hands over those to guests. `clock` outlives this.
  Deputy(LocalSocket control, Node home, LinkClock& clock)
      : control_(std::move(control)), home_(std::move(home)), clock_(clock) {}

  /// Serves until the process is home again or has ended. The value is the exit status.
  int run();

  // For its states.
  const Node& home() const { return home_; }
  const order::Outbound& first_order() const { return first_order_; }
  pid_t pid() const { return first_order_.pid(); }
  /// Waits for the process's seccomp filters, if it has any.
  Result<ReadFilters> await_filters();
  /// For its FamilyRecord; invalid if it has none.
  OwnedFd take_family_file() { return std::move(family_file_); }
  /// As Outbound::bytes_of_base.
  void note_bytes_of_base(std::uint64_t bytes);
  SupervisorLink& link() { return *link_; }
  DeputyReports& reports() { return *reports_; }
  /// None before `begin_to_serve`.
  ServedProcess* process() { return process_ ? &*process_ : nullptr; }
  HomeServer& server() { return process_->server(); }
  /// None unless the process is to be protected; the second, before `begin_to_serve`.
  Protection* protection() { return protection_ ? &*protection_ : nullptr; }
  Recovery* recovery() { return recovery_ ? &*recovery_ : nullptr; }
  bool can_recover() const { return recovery_ && recovery_->check_possible(); }
  HomeRoom& room() { return room_; }
  MemoryWait& memory_wait() { return memory_wait_; }
  FreezerWatch& freezer() { return freezer_; }
  Ready& ready() { return ready_; }

  /// As run_as_tracer, with signs of life and the wait for a thaw.
  void as_tracer(const std::function<void()>& work);
  Status begin_to_serve(std::unique_ptr<AwayProcess> away);
  /// Keeps the body's lease, and fails as `check_hold`.
  Status beat();
  /// Fails when a silent node is not to be waited for any longer.
  Status check_hold();
  /// What is done when P has been let go and is free: migrated may have it moved again at once.
  void once_free(std::function<void()> work) { once_free_ = std::move(work); }

  int orders_fd() const { return control_.fd(); }
  /// A new one, unless it is of those that are taken here in any state.
  std::optional<Order> receive_order();
  /// Those that wait for the end of a move.
  std::deque<Order>& waiting_orders() { return waiting_orders_; }

 private:
  int hold();
  void note_reported_size(std::uint64_t bytes);
  void begin_to_protect();
  void count(order::Counters& counters) const;
  Result<std::optional<Order>> await_order(std::chrono::milliseconds patience);
  bool follow(Turn turn);
  Turn wait_for_anything(int children);
  void await_last_words_heard() const;

  ControlLine control_;
  Node home_;
  LinkClock& clock_;
  DigestedFiles settled_{home_.digests};
  order::Outbound first_order_;
  OwnedFd family_file_;
  std::uint64_t bytes_of_base_ = 0;
  OwnedFd seccomp_reader_;
  std::deque<Order> waiting_orders_;
  std::optional<SupervisorLink> link_;
  std::optional<DeputyReports> reports_;
  std::optional<Protection> protection_;
  std::optional<ServedProcess> process_;
  std::optional<Recovery> recovery_;
  HomeRoom room_;
  MemoryWait memory_wait_;
  ServingNiceness niceness_;
  FreezerWatch freezer_;
  Ready ready_;
  NextState state_;  // none before the first order
  std::function<void()> once_free_;
};

}  // namespace drover

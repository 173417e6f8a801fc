// Starting guest supervisors: for a place, or ahead of one.
#pragma once

#include <list>

#include "migrate/migrated/guests/place_table.h"
#include "migrate/migrated/programs/children.h"

namespace drover {

class GuestStarts {
 public:
  /// When a home says that more moves follow, so many supervisors with their sandboxes are started
  /// ahead, once that move should be over, and wait so long. They know nothing of any job.
  static constexpr std::size_t kSpareGuests = 2;
  static constexpr std::chrono::milliseconds kSpareGuestDelay{25};
  static constexpr std::chrono::seconds kSpareGuestLife{5};

  /// All outlive this.
  GuestStarts(NodeContext& context, PlaceTable& table, Children& children)
      : context_(context), table_(table), children_(children) {}

  /// With a guest that waits for its order; it is not in the table yet.
  Result<std::unique_ptr<Place>> take_guest(const PlaceKey& key, bool for_tasks);
  void expect_more();
  /// The daemon ends.
  void abandon();

 private:
  Result<std::unique_ptr<Place>> start_guest(const PlaceKey& key, SpawnWait wait,
                                             bool for_tasks = false);
  void set_unit_weight();
  void start_spares();
  void spare_gone(pid_t pid);

  NodeContext& context_;
  PlaceTable& table_;
  Children& children_;
  std::list<std::unique_ptr<Place>> spares_;  // the oldest first
  EventLoop::Hold start_spares_;
  bool setting_weight_ = false;
};

}  // namespace drover

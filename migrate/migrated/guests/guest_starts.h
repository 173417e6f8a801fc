// Starting the program of a place, under a uid and in a control group of its own.
#pragma once

#include "migrate/migrated/guests/place_table.h"
#include "migrate/migrated/programs/children.h"

namespace drover {

class GuestStarts {
 public:
  /// All outlive this.
  GuestStarts(NodeContext& context, PlaceTable& table, Children& children)
      : context_(context), table_(table), children_(children) {}

  /// With a guest that waits for its order; it is not in the table yet.
  Result<std::unique_ptr<Place>> start_guest(const PlaceKey& key, bool for_tasks);

 private:
  void set_unit_weight();

  NodeContext& context_;
  PlaceTable& table_;
  Children& children_;
  bool setting_weight_ = false;
};

}  // namespace drover

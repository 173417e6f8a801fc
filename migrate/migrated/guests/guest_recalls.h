// Guests that are to leave this node. Where they go is their homes' affair.
#pragma once

#include "migrate/migrated/guests/place_table.h"
#include "migrate/migrated/node/drain_waiters.h"
#include "migrate/migrated/peers/questions.h"

namespace drover {

class GuestRecalls {
 public:
  /// Homes are asked anew after this to take their bodies back.
  static constexpr std::chrono::seconds kDrainAgain{2};

  /// All outlive this.
  GuestRecalls(NodeContext& context, PlaceTable& table, Questions& questions)
      : context_(context), table_(table), questions_(questions) {}

  /// As long as the node's policy is to drain: has the homes of all guests take them back, again
  /// and again until none is left.
  void drain();
  /// Has the home of the guest that needs most memory take it back, of those that are not leaving
  /// yet.
  void relieve(const std::string& why);
  void ask_to_take_back(const PlaceKey& key, Place& place);
  /// What a home answers to that.
  void recalled(const std::string& from, const peer::Recalled& answer);
  /// The guests that are still here.
  Remaining remaining() const;

 private:
  NodeContext& context_;
  PlaceTable& table_;
  Questions& questions_;
  EventLoop::Hold drain_again_;
};

}  // namespace drover

// The sockets to the guests of this node: what they are told, what they say and ask for, and their
// silence. Those of the life before are found again.
#pragma once

#include <span>

#include "migrate/migrated/guests/place_table.h"
#include "migrate/migrated/peers/data_port.h"
#include "migrate/migrated/peers/questions.h"
#include "migrate/order.pb.h"

namespace drover {

class GuestLines {
 public:
  /// A guest that was found is asked for our socket so long: it may not have read its order yet.
  static constexpr std::chrono::seconds kReclaimPatience{10};

  /// All outlive this.
  GuestLines(NodeContext& context, PlaceTable& table, Dialler& dialler, Questions& questions)
      : context_(context), table_(table), dialler_(dialler), questions_(questions) {}

  Status listen(const PlaceKey& key, Place& place);
  static void give_order(Place& place, const order::GuestOrder& order, std::span<const int> fds);
  /// From its first order on.
  void start_watchdog(const PlaceKey& key, Place& place);
  /// No status is known of one that was found.
  void guest_gone(const PlaceKey& key, std::optional<int> wait_status);
  /// Finds it again, or clears away what is left of it.
  void resume_guest(const record::Guest& guest);

 private:
  void guest_overdue(const PlaceKey& key, std::chrono::seconds silence);
  void guest_says(const PlaceKey& key);
  void handle_event(const PlaceKey& key, Place& place, const order::GuestEvent& event);
  void dial_for(const PlaceKey& key, const order::Dial& dial);
  void give_socket(const PlaceKey& key, bool dialled, const std::string& ticket,
                   Result<OwnedFd> socket);
  void reclaim(const PlaceKey& key, EventLoop::Clock::time_point deadline);

  NodeContext& context_;
  PlaceTable& table_;
  Dialler& dialler_;
  Questions& questions_;
};

}  // namespace drover

// The target's side of a move: admits bodies of other nodes, and connects their guests to their
// homes. It also puts together the other parts that deal with guests.
#pragma once

#include "migrate/migrated/guests/content_loans.h"
#include "migrate/migrated/guests/guest_lines.h"
#include "migrate/migrated/guests/guest_memory_watch.h"
#include "migrate/migrated/peers/peers.h"
#include "migrate/migrated/peers/tickets.h"

namespace drover {

class GuestPlaces {
 public:
  /// A place that nobody has come to by then is given up.
  static constexpr std::chrono::seconds kUnusedLife{30};

  GuestPlaces(NodeContext& context, Children& children, Dialler& dialler, Peers& peers,
              Questions& questions, const RecordStore& records)
      : context_(context),
        children_(children),
        peers_(peers),
        contents_(context, children),
        table_(context, records),
        lines_(context, table_, dialler, questions),
        recalls_(context, table_, questions) {}

  /// Answers with Prepared or Refused. Asked again for the same job and epoch, it answers the
  /// same as long as the place is there.
  peer::PeerMessage prepare(const std::string& from, const peer::PrepareBody& request);
  void release(const std::string& from, const peer::ReleaseBody& request);
  /// A body channel has come in.
  void channel(OwnedFd socket, const Ticket& ticket);

  /// Finds the guests of the life before; what has ended meanwhile is cleared away. Before any
  /// place is made.
  void resume();
  /// The daemon ends: guests with a body live on without a memory limit, other places go.
  void abandon();

  PlaceTable& table() { return table_; }
  const PlaceTable& table() const { return table_; }
  GuestRecalls& recalls() { return recalls_; }
  ContentLoans& loans() { return loans_; }
  /// Of contentd, if it runs.
  std::optional<pid_t> keeper_pid() const { return contents_.pid(); }

 private:
  struct TicketOwner {
    PlaceKey place;
    bool from_guest = false;
  };

  Result<peer::Prepared> make_place(const std::string& from, const peer::PrepareBody& request);
  Result<HostState> host_state(const std::string& from, const peer::PrepareBody& request) const;
  Result<Place*> add_place(const PlaceKey& key, const peer::PrepareBody& request);
  Result<std::unique_ptr<Place>> start_guest(const PlaceKey& key, bool for_tasks);
  void set_unit_weight();
  Status issue_tickets(const PlaceKey& key, Place& place);

  NodeContext& context_;
  Children& children_;
  Peers& peers_;
  peer::Machine machine_ = own_machine();
  ContentKeeper contents_;
  PlaceTable table_;
  GuestLines lines_;
  GuestRecalls recalls_;
  GuestMemoryWatch memory_{context_.loop, table_, recalls_, context_.settings.guests_memory_bytes};
  ContentLoans loans_{context_, children_, contents_, table_.uids()};
  TicketBook<TicketOwner> tickets_;
  /// Only a start that is waited for tells why it has failed. But among guests that compute, or
  /// beside the node's own work, it can take seconds, for which we would answer nobody.
  bool can_start_guests_ = false;
  bool setting_weight_ = false;
};

}  // namespace drover

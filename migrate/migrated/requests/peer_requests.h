// What other nodes ask of this one, on the control bus and at the data port.
#pragma once

#include <optional>
#include <string>

#include "common/owned_fd.h"
#include "migrate/migrated/guests/guest_places.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/moves/recalls.h"
#include "migrate/migrated/peer.pb.h"
#include "migrate/migrated/peers/peers.h"
#include "migrate/migrated/peers/tickets.h"

namespace drover {

class PeerRequests {
 public:
  /// All outlive this.
  PeerRequests(Peers& peers, JobRegistry& jobs, GuestPlaces& places, Deputies& deputies,
               Recalls& recalls)
      : peers_(peers), jobs_(jobs), places_(places), deputies_(deputies), recalls_(recalls) {}

  /// Takes a message of the node `from`, and returns the answer if it needs one.
  std::optional<peer::PeerMessage> dispatch(const std::string& from,
                                            const peer::PeerMessage& message);
  /// Passes on a connection whose preamble has been read.
  void accept(OwnedFd socket, const Preamble& preamble);

 private:
  void take_back(const std::string& from, const peer::TakeBack& message);

  Peers& peers_;
  JobRegistry& jobs_;
  GuestPlaces& places_;
  Deputies& deputies_;
  Recalls& recalls_;
};

}  // namespace drover

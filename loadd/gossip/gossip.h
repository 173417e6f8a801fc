// Gossip: how every node learns what the others say about themselves, who is gone, and who belongs.
//
// Every period a node sends a few random others a window of the freshest vectors it has, its own
// first; one of them answers with its own window. Docs: docs/internals/gossip.md, with the rules
// and bounds.
//
// This is the whole protocol without threads, sockets and clocks: the daemon (gossip_port.h) and
// the simulator (loadd/simulation) run the same class.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <random>
#include <string>
#include <unordered_map>
#include <vector>

#include "loadd/gossip/contacts.h"
#include "loadd/gossip/list_transfer.h"
#include "loadd/gossip/members.h"
#include "loadd/gossip/message.h"
#include "loadd/gossip/node_table.h"
#include "loadd/gossip/peer_view.h"
#include "loadd/gossip/signatures.h"
#include "loadd/gossip/suspicion.h"
#include "loadd/gossip/time.h"
#include "loadd/node_vector.h"

namespace drover {

struct GossipSettings {
  std::chrono::milliseconds period{1000};
  /// Vectors in a message, the own one among them: at most half of kMaxGossipVectors.
  std::size_t window = 16;
  std::size_t fanout = 3;  ///< nodes that get a window every period; the first answers with its own
  SuspicionSettings suspicion{};
};

/// What gossip wants of the world. Called from within Gossip's functions: do not call back into it.
class GossipOutside {
 public:
  virtual ~GossipOutside() = default;
  /// Sends a message to a member; it may be lost.
  virtual void send(const std::string& node, GossipMessage message) = 0;
  /// Another node has a newer list: the text of a file, not verified yet. Who has verified it calls
  /// `Gossip::set_members`, later.
  virtual void newer_membership(std::string file) = 0;
  /// A member says which physical host this node runs on.
  virtual void heard_host(const std::string& /*from*/, std::uint64_t /*host*/) {}
};

/// Counters since the start.
struct GossipCounters {
  std::uint64_t messages_sent = 0;
  std::uint64_t messages_received = 0;
  std::uint64_t messages_refused = 0;  ///< malformed, by strangers, or too many
  std::uint64_t vectors_taken = 0;
  std::uint64_t vectors_refused = 0;  ///< not signed by their node
};

class Gossip {
 public:
  /// `name` is this node's, a member. `signatures` signs for it and checks others'. The same seed
  /// and the same calls give the same messages. `outside` outlives this.
  Gossip(const GossipSettings& settings, const std::string& name,
         std::shared_ptr<const GossipMembers> members, std::shared_ptr<VectorSignatures> signatures,
         GossipOutside& outside, std::uint64_t seed);

  /// Puts another list into force. What revoked nodes have said is forgotten.
  void set_members(std::shared_ptr<const GossipMembers> members);
  /// `node` is known to be up: it is talked to first.
  void meet(const std::string& node);

  /// What this node has to say about itself from now on; node, incarnation and sequence are set
  /// here. Call it once a period, best when the next `tick` begins one.
  void say(const NodeVector& own, GossipTime now);
  /// Does what is due. Call it when `due` says so.
  void tick(GossipTime now);
  /// When the next period begins, on the steady clock. Ask again after every call.
  std::chrono::milliseconds due() const { return next_round_; }
  /// A message from `from`, whose name the transport vouches for.
  void received(const std::string& from, ByteView message, GossipTime now);
  void received(const std::string& from, const GossipMessage& message, GossipTime now);
  /// Tells a member which physical host it runs on.
  void tell_host(const std::string& node, std::uint64_t host, GossipTime now);
  /// Tells others that this node leaves. Give the transport a moment before closing it.
  void leave(GossipTime now);

  /// All members that are not revoked, in the list's order, this node among them. Those that have
  /// said nothing yet have a vector with nothing but a name.
  std::vector<KnownNode> nodes(GossipTime now) const;
  /// The others of which the freshest vectors are here, freshest first, those alone that are alive:
  /// for choosing among thousands. At most NodeTable::kFreshest.
  std::vector<KnownNode> freshest(std::size_t most, GossipTime now) const;
  /// Nothing if there is no such member.
  std::optional<KnownNode> node(const std::string& name, GossipTime now) const;

  /// Another node goes by this one's name, or this one was rolled back: nobody counts on it until
  /// an administrator clears it and loadd starts with an incarnation of the next term
  /// (common/cluster/loadd_certificate.h).
  bool fenced() const { return parting_ == Parting::kFenced; }
  const GossipCounters& counters() const { return counters_; }
  const std::string& name() const { return name_; }
  const GossipMembers& members() const { return *members_; }
  /// For measuring: what is known of each member, by its place in the list.
  const NodeTable& table() const { return table_; }
  NodeHealth health(MemberIndex node) const;

 private:
  struct Urgent {
    MemberIndex node;
    unsigned sends_left;
  };
  /// A node that another one asked this one to try.
  struct Errand {
    MemberIndex node;
    MemberIndex asker;
    std::chrono::milliseconds until;
  };
  enum class Taken : std::uint8_t { kTaken, kOld, kRefused };

  // gossip.cpp: speaking
  void round(GossipTime now);
  void sign_own(GossipTime now);
  GossipMessage window_for(MemberIndex listener, const GossipMessage* heard, GossipTime now);
  void add_vector(GossipMessage& message, MemberIndex node, GossipTime now) const;
  void add_own(GossipMessage& message, GossipTime now) const;
  void add_news(GossipMessage& message, MemberIndex listener, GossipTime now);
  std::uint32_t next_number();
  void ask(MemberIndex node, GossipMessage message, GossipTime now);
  void send(MemberIndex node, GossipMessage message, GossipTime now);
  void make_urgent(MemberIndex node);
  /// How often news is passed on, so that it reaches all.
  unsigned spread() const;
  PeerPromise promise(MemberIndex node) const;
  void notice_pause(GossipTime now);
  KnownNode known(MemberIndex node, GossipTime now) const;

  // gossip_hearing.cpp: listening. What is to be said in return goes into `answer`.
  void take_vectors(MemberIndex from, const GossipMessage& message, GossipMessage& answer,
                    GossipTime now);
  bool contradicts(const SaidVector& known, const SaidVector& said) const;
  bool is_double(MemberIndex node) const;
  Taken take_vector(const AgedVector& vector, GossipMessage& answer, GossipTime now);
  bool is_news(MemberIndex node, const SaidVector& said) const;
  void take_own(const AgedVector& vector, GossipMessage& answer);
  void want_certificate(const AgedVector& vector, GossipMessage& answer);
  void take_certificates(const GossipMessage& message, GossipMessage& answer, GossipTime now);
  void take_accusations(const GossipMessage& message, GossipMessage& answer, GossipTime now);
  void take_errands(MemberIndex from, const GossipMessage& message, GossipTime now);
  void report_errands(MemberIndex done, GossipTime now);
  void take_list(MemberIndex from, const GossipMessage& message, GossipMessage& answer,
                 GossipTime now);

  GossipSettings settings_;
  std::string name_;
  std::shared_ptr<const GossipMembers> members_;
  std::shared_ptr<VectorSignatures> signatures_;
  GossipOutside& outside_;
  PeerView::Random random_;
  std::optional<MemberIndex> self_;  // nothing once this node is revoked
  GossipId id_ = 0;

  NodeVector own_;
  SharedVector own_said_;
  std::chrono::milliseconds own_made_{0};  // on the boot clock
  Parting parting_ = Parting::kNone;

  NodeTable table_;
  PeerView peers_;
  Suspicion suspicion_;
  Contacts contacts_;
  ListTransfer transfer_;
  std::vector<Urgent> urgent_;
  // Nodes that this one has heard speak with two voices, and the term in which they did.
  std::unordered_map<MemberIndex, std::uint64_t> doubles_;
  std::vector<AgedVector> waiting_;  // for their nodes' certificates
  std::vector<Errand> errands_;

  std::uint32_t last_number_ = 0;
  std::uint64_t rounds_ = 0;
  std::chrono::milliseconds next_round_{0};
  GossipTime last_{};
  bool started_ = false;
  bool accused_ = false;  // somebody thinks that this node is silent
  // After a pause: messages that come now may have waited as long.
  std::chrono::milliseconds backlog_{0};
  std::chrono::milliseconds backlog_until_{0};
  GossipCounters counters_;
};

}  // namespace drover

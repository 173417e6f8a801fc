#include "loadd/gossip/gossip.h"

#include <algorithm>
#include <bit>

#include "common/log.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

constexpr std::size_t kMostUrgent = 8;  // in a message, besides the window
constexpr std::size_t kMostUrgentNodes = 64;
constexpr std::uint64_t kRoundsBetweenVisits = 10;  // to nodes that are thought gone
constexpr milliseconds kBacklogLasts{200};

bool has(const std::vector<AgedVector>& vectors, GossipId id) {
  return std::ranges::any_of(vectors, [&](const AgedVector& v) { return v.said->id == id; });
}

/// Whether the message has this vector, or a later one of the same node.
bool knows(const GossipMessage& message, const SaidVector& said) {
  return std::ranges::any_of(message.vectors, [&](const AgedVector& v) {
    return v.said->id == said.id && !said.after(*v.said);
  });
}

}  // namespace

Gossip::Gossip(const GossipSettings& settings, const std::string& name,
               std::shared_ptr<const GossipMembers> members,
               std::shared_ptr<VectorSignatures> signatures, GossipOutside& outside,
               std::uint64_t seed)
    : settings_(settings),
      name_(name),
      members_(std::move(members)),
      signatures_(std::move(signatures)),
      outside_(outside),
      random_(seed),
      self_(members_->find(name)),
      id_(self_ ? members_->id(*self_) : 0),
      table_(members_->size()),
      suspicion_(settings.suspicion) {}

void Gossip::set_members(std::shared_ptr<const GossipMembers> members) {
  const auto before = std::exchange(members_, std::move(members));
  const auto place = [&](MemberIndex old) { return members_->find(before->id(old)); };
  NodeTable table(members_->size());
  for (MemberIndex old = 0; old < before->size(); ++old) {
    const auto node = place(old);
    // The key of one whose vectors were all forged is known, too.
    if (!node && before->id(old) != id_) signatures_->forget(before->id(old));
    const NodeTable::Known& known = table_[old];
    if (!node || !known.said) continue;
    table.put(*node, known.said, known.made);
    if (known.said->parting != Parting::kNone || suspicion_.health(old) == NodeHealth::kDead)
      table.retire(*node);
  }
  table_ = std::move(table);
  suspicion_.renumber(place);
  transfer_ = {};
  std::unordered_map<MemberIndex, std::uint64_t> doubles;
  for (const auto& [old, term] : doubles_)
    if (const auto node = place(old)) doubles.emplace(*node, term);
  doubles_ = std::move(doubles);
  self_ = members_->find(id_);
  peers_.clear();
  contacts_.clear();
  urgent_.clear();
  errands_.clear();
}

void Gossip::meet(const std::string& node) {
  const auto index = members_->find(node);
  if (index && index != self_) peers_.meet(*index);
}

void Gossip::say(const NodeVector& own, GossipTime now) {
  const std::uint64_t sequence = own_.sequence;
  own_ = own;
  own_.node = name_;
  own_.incarnation = signatures_->incarnation();
  own_.sequence = sequence;
  sign_own(now);
}

void Gossip::sign_own(GossipTime now) {
  own_.sequence += 1;
  const Bytes body = encode_vector(own_, id_, parting_);
  const auto signature = signatures_->sign(body);
  if (!signature) return log_error("gossip: {}", signature.error().message());
  auto said = parse_vector(body, *signature);
  if (!said) return log_error("gossip: {}", said.error().message());
  own_said_ = *std::move(said);
  own_made_ = now.boot;
}

void Gossip::tick(GossipTime now) {
  notice_pause(now);
  if (now.steady < next_round_) return;
  // Jitter, so that nodes that were started together do not speak together.
  const auto period = settings_.period.count();
  next_round_ = now.steady + milliseconds(std::uniform_int_distribution<std::int64_t>(
                                 period * 9 / 10, period * 11 / 10)(random_));
  if (self_) round(now);
}

/// A machine that was suspended, or a virtual one that was paused, has missed what was said.
void Gossip::notice_pause(GossipTime now) {
  if (!started_) {
    started_ = true;
    next_round_ = now.steady;
    last_ = now;
    return;
  }
  const milliseconds late = std::max(now.steady - next_round_, milliseconds(0));
  const milliseconds asleep =
      std::max((now.boot - last_.boot) - (now.steady - last_.steady), milliseconds(0));
  last_ = now;
  const milliseconds gap = late + asleep;
  if (gap < settings_.period / 2) return;
  suspicion_.paused(gap, now);
  next_round_ = now.steady;
  accused_ = true;
  backlog_ = gap;
  backlog_until_ = now.steady + kBacklogLasts;
}

void Gossip::round(GossipTime now) {
  ++rounds_;
  if (accused_ && own_said_ && own_made_ + settings_.period < now.boot) sign_own(now);
  accused_ = false;
  std::erase_if(errands_, [&](const Errand& errand) { return errand.until < now.steady; });

  const Suspicion::Steps steps = suspicion_.step(id_, table_, spread(), now);
  for (const MemberIndex node : steps.died) table_.retire(node);
  std::vector<GossipId> silent;
  for (const MemberIndex node : steps.ask_again) {
    ask(node, {}, now);
    if (silent.size() < kMaxGossipIds) silent.push_back(members_->id(node));
  }

  const auto promised = [this](MemberIndex node) { return promise(node); };
  bool first = true;
  for (const MemberIndex node :
       peers_.choose(settings_.fanout, *members_, table_, promised, random_)) {
    GossipMessage message = window_for(node, nullptr, now);
    message.exchange = std::exchange(first, false);
    message.try_for_me = silent;
    ask(node, std::move(message), now);
  }
  if (rounds_ % kRoundsBetweenVisits != 0) return;
  if (const auto node = PeerView::choose_gone(*members_, promised, random_)) {
    GossipMessage message = window_for(*node, nullptr, now);
    message.exchange = true;
    message.number = next_number();
    send(*node, std::move(message), now);
  }
}

PeerPromise Gossip::promise(MemberIndex node) const {
  if (node == self_ || (*members_)[node].revoked) return PeerPromise::kSelf;
  const SharedVector& said = table_[node].said;
  if (said && (said->parting != Parting::kNone || is_double(node))) return PeerPromise::kGone;
  if (suspicion_.health(node) == NodeHealth::kDead) return PeerPromise::kGone;
  return said ? PeerPromise::kHeardOf : PeerPromise::kNew;
}

/// The own vector, and the freshest that `listener` has not just said itself (`heard`).
GossipMessage Gossip::window_for(MemberIndex listener, const GossipMessage* heard, GossipTime now) {
  GossipMessage message;
  message.vectors.reserve(settings_.window);
  add_own(message, now);
  for (const NodeTable::Fresh& fresh : table_.freshest()) {
    if (message.vectors.size() >= settings_.window) break;
    if (fresh.node == listener) continue;
    if (heard != nullptr && knows(*heard, *table_[fresh.node].said)) continue;
    add_vector(message, fresh.node, now);
  }
  return message;
}

void Gossip::add_vector(GossipMessage& message, MemberIndex node, GossipTime now) const {
  const NodeTable::Known& known = table_[node];
  message.vectors.push_back({known.said, std::max(now.boot - known.made, milliseconds(0))});
}

void Gossip::add_own(GossipMessage& message, GossipTime now) const {
  if (own_said_ && !has(message.vectors, id_))
    message.vectors.insert(message.vectors.begin(), {own_said_, now.boot - own_made_});
}

/// What every message carries: who is in doubt, and vectors that have changed who is.
void Gossip::add_news(GossipMessage& message, MemberIndex listener, GossipTime now) {
  for (const auto& [node, suspect] : suspicion_.to_tell(listener, kMaxGossipAccusations / 2))
    for (const GossipId accuser : suspect.accusers)
      if (accuser != 0)
        message.accusations.push_back({members_->id(node), accuser, now.boot - suspect.since});
  std::size_t added = 0;
  for (Urgent& urgent : urgent_) {
    if (added == kMostUrgent || message.vectors.size() >= kMaxGossipVectors) break;
    if (urgent.node == listener || has(message.vectors, members_->id(urgent.node))) continue;
    add_vector(message, urgent.node, now);
    --urgent.sends_left;
    ++added;
  }
  if (added > 0)
    std::erase_if(urgent_, [](const Urgent& urgent) { return urgent.sends_left == 0; });
}

void Gossip::make_urgent(MemberIndex node) {
  std::erase_if(urgent_, [&](const Urgent& urgent) { return urgent.node == node; });
  urgent_.insert(urgent_.begin(), {node, spread()});
  if (urgent_.size() > kMostUrgentNodes) urgent_.pop_back();
}

unsigned Gossip::spread() const {
  return 3 * static_cast<unsigned>(std::bit_width(members_->active()));
}

std::uint32_t Gossip::next_number() {
  if (++last_number_ == 0) ++last_number_;
  return last_number_;
}

void Gossip::ask(MemberIndex node, GossipMessage message, GossipTime now) {
  message.number = next_number();
  suspicion_.asked(node, message.number, now);
  send(node, std::move(message), now);
}

void Gossip::send(MemberIndex node, GossipMessage message, GossipTime now) {
  message.serial = members_->list().serial();
  add_news(message, node, now);
  // Answers, and questions for our certificate, may be going to another of our name.
  if (counters_.messages_received == 0)
    for (const LoaddCertificate& own : signatures_->certificates(id_))
      message.certificates.push_back({id_, own});
  ++counters_.messages_sent;
  outside_.send((*members_)[node].name, std::move(message));
}

void Gossip::tell_host(const std::string& node, std::uint64_t host, GossipTime now) {
  GossipMessage message;
  message.physical_host = host;
  if (const auto index = members_->find(node)) send(*index, std::move(message), now);
}

void Gossip::leave(GossipTime now) {
  if (!self_ || !own_said_) return;
  if (parting_ == Parting::kNone) parting_ = Parting::kLeft;
  sign_own(now);
  const auto promised = [this](MemberIndex node) { return promise(node); };
  for (const MemberIndex node : peers_.choose(PeerView::active_size(members_->active()), *members_,
                                              table_, promised, random_)) {
    GossipMessage message;
    add_own(message, now);
    send(node, std::move(message), now);
  }
}

NodeHealth Gossip::health(MemberIndex node) const {
  if (node == self_) return fenced() ? NodeHealth::kFenced : NodeHealth::kAlive;
  const SharedVector& said = table_[node].said;
  if (!said) return NodeHealth::kUnknown;
  if (said->parting == Parting::kFenced || is_double(node)) return NodeHealth::kFenced;
  return said->parting == Parting::kLeft ? NodeHealth::kDead : suspicion_.health(node);
}

KnownNode Gossip::known(MemberIndex node, GossipTime now) const {
  KnownNode known;
  const bool own = node == self_;
  const SharedVector& said = own ? own_said_ : table_[node].said;
  if (said) {
    known.vector = decode_vector(*said);
    known.age = std::max(now.boot - (own ? own_made_ : table_[node].made), milliseconds(0));
    Load& load = known.vector.load;
    if (!own) load.runnable = std::max(load.runnable, load.cpus * contacts_.least_load(node));
  }
  known.vector.node = (*members_)[node].name;
  known.zone = (*members_)[node].zone;
  known.health = health(node);
  return known;
}

std::vector<KnownNode> Gossip::nodes(GossipTime now) const {
  std::vector<KnownNode> all;
  for (MemberIndex node = 0; node < members_->size(); ++node)
    if (!(*members_)[node].revoked) all.push_back(known(node, now));
  return all;
}

std::vector<KnownNode> Gossip::freshest(std::size_t most, GossipTime now) const {
  std::vector<KnownNode> all;
  for (const NodeTable::Fresh& fresh : table_.freshest()) {
    if (all.size() >= most) break;
    if (health(fresh.node) == NodeHealth::kAlive) all.push_back(known(fresh.node, now));
  }
  return all;
}

std::optional<KnownNode> Gossip::node(const std::string& name, GossipTime now) const {
  const auto index = members_->find(name);
  return index ? std::optional(known(*index, now)) : std::nullopt;
}

}  // namespace drover

// The half of Gossip that listens. Everything here may have been made up by a member that lies.
#include <algorithm>
#include <utility>

#include "loadd/gossip/gossip.h"

namespace drover {
namespace {

using std::chrono::milliseconds;

constexpr std::size_t kMostWaiting = 64;
constexpr std::size_t kMostErrands = 64;
// In a message. Those of a node's double look forged, too; nobody passes on others.
constexpr std::uint64_t kMostForged = 4;
constexpr std::size_t kMostCorrections = 8;
constexpr std::uint32_t kLateVectors = 15;  // an old one may still have been under way
constexpr milliseconds kErrandLasts{10'000};

bool says_something(const GossipMessage& message) {
  return message.number != 0 || message.answers != 0 || !message.vectors.empty() ||
         !message.answered.empty() || !message.certificates_wanted.empty() ||
         !message.certificates.empty() || !message.list.empty();
}

}  // namespace

void Gossip::received(const std::string& from, ByteView message, GossipTime now) {
  const auto parsed = parse_message(message);
  if (parsed) return received(from, *parsed, now);
  ++counters_.messages_refused;
}

void Gossip::received(const std::string& from, const GossipMessage& message, GossipTime now) {
  notice_pause(now);
  const auto index = members_->find(from);
  if (!index || index == self_ || !self_ || !contacts_.admit(*index, now.steady)) {
    ++counters_.messages_refused;
    return;
  }
  ++counters_.messages_received;
  if (const auto took = suspicion_.heard(*index, message.answers, now))
    contacts_.answered(*index, *took);
  report_errands(*index, now);
  if (message.physical_host != 0) outside_.heard_host(from, message.physical_host);

  // The window is chosen before what has come is known: the other has that already.
  GossipMessage answer;
  if (message.exchange && message.number != 0) answer = window_for(*index, &message, now);
  answer.answers = message.number;
  take_certificates(message, answer, now);
  take_vectors(*index, message, answer, now);
  take_accusations(message, answer, now);
  take_errands(*index, message, now);
  take_list(*index, message, answer, now);
  if (says_something(answer)) send(*index, std::move(answer), now);
}

void Gossip::take_vectors(MemberIndex from, const GossipMessage& message, GossipMessage& answer,
                          GossipTime now) {
  const std::uint64_t most_refused = counters_.vectors_refused + kMostForged;
  for (const AgedVector& vector : message.vectors) {
    // Signatures take long to check: who lies does not keep this node busy with them.
    const auto same = std::ranges::find_if(message.vectors, [&](const AgedVector& other) {
      return other.said->id == vector.said->id;
    });
    if (&*same != &vector) continue;
    if (counters_.vectors_refused >= most_refused) return;
    const Taken taken = take_vector(vector, answer, now);
    if (vector.said->id != members_->id(from)) continue;
    if (taken == Taken::kTaken) continue;
    // It has to learn that others know it by another word: it may be a copy, or rolled back.
    const SharedVector& known = table_[from].said;
    if (!known || (taken == Taken::kOld && !known->after(*vector.said))) continue;
    add_vector(answer, from, now);
    // It may be the other one that hears this: then it is fenced here at least.
    if (now.steady > backlog_until_ && contradicts(*known, *vector.said) &&
        contacts_.odd(from, now.steady)) {
      doubles_[from] = incarnation_term(known->incarnation);
      table_.retire(from);
    }
  }
}

/// Whether a node that has said `known` cannot say `said` of itself now, if there is one of it.
bool Gossip::contradicts(const SaidVector& known, const SaidVector& said) const {
  if (said.incarnation != known.incarnation) return said.incarnation < known.incarnation;
  return said.sequence + kLateVectors < known.sequence ||
         signatures_->check(said.id, said) == VectorCheck::kForged;
}

bool Gossip::is_double(MemberIndex node) const {
  const auto found = doubles_.find(node);
  return found != doubles_.end() && table_[node].said &&
         incarnation_term(table_[node].said->incarnation) <= found->second;
}

Gossip::Taken Gossip::take_vector(const AgedVector& vector, GossipMessage& answer, GossipTime now) {
  const SaidVector& said = *vector.said;
  if (said.id == id_) {
    take_own(vector, answer);
    return Taken::kOld;
  }
  const auto node = members_->find(said.id);
  if (!node) return Taken::kRefused;
  if (!is_news(*node, said)) return Taken::kOld;
  const VectorCheck check = signatures_->check(said.id, said);
  if (check == VectorCheck::kNoCertificate ||
      (check == VectorCheck::kForged && said.parting == Parting::kFenced)) {
    want_certificate(vector, answer);
    return Taken::kOld;
  }
  if (check == VectorCheck::kForged) {
    ++counters_.vectors_refused;
    return Taken::kRefused;
  }
  ++counters_.vectors_taken;
  const milliseconds waited = now.steady <= backlog_until_ ? backlog_ : milliseconds(0);
  // The age is the word of whoever passes it on. But a later vector was not made before an earlier.
  const NodeTable::Known& known = table_[*node];
  const milliseconds said_to_be = now.boot - vector.age - waited;
  const milliseconds made = known.said ? std::max(known.made, said_to_be) : said_to_be;
  const bool was_gone = known.said && known.said->parting != Parting::kNone;
  table_.put(*node, vector.said, made);
  const bool cleared = suspicion_.spoke(*node, made);
  if (cleared || was_gone || said.parting != Parting::kNone) make_urgent(*node);
  if (promise(*node) == PeerPromise::kGone) table_.retire(*node);
  return Taken::kTaken;
}

/// Whether the vector is later than what is known. A node that is fenced is heard again when an
/// administrator has begun a new term.
bool Gossip::is_news(MemberIndex node, const SaidVector& said) const {
  const SharedVector& known = table_[node].said;
  if (!known) return true;
  const std::uint64_t term = incarnation_term(said.incarnation);
  const std::uint64_t known_term = incarnation_term(known->incarnation);
  if (known->parting == Parting::kFenced) return term > known_term;
  if (said.parting == Parting::kFenced) return term >= known_term;
  return said.after(*known);
}

/// What others know of this node. If it has not said that itself, there is another one.
void Gossip::take_own(const AgedVector& vector, GossipMessage& answer) {
  const SaidVector& said = *vector.said;
  if (!own_said_ || fenced()) return;
  const bool other_is_fenced =
      said.parting == Parting::kFenced &&
      incarnation_term(said.incarnation) == incarnation_term(own_said_->incarnation);
  if (!said.after(*own_said_) && !other_is_fenced) return;
  if (signatures_->check(id_, said) == VectorCheck::kGood)
    parting_ = Parting::kFenced;
  else
    want_certificate(vector, answer);
}

void Gossip::want_certificate(const AgedVector& vector, GossipMessage& answer) {
  const GossipId id = vector.said->id;
  if (answer.certificates_wanted.size() == kMaxGossipIds) return;
  std::erase_if(waiting_, [&](const AgedVector& other) { return other.said->id == id; });
  if (waiting_.size() == kMostWaiting) waiting_.erase(waiting_.begin());
  waiting_.push_back(vector);
  answer.certificates_wanted.push_back(id);
}

void Gossip::take_certificates(const GossipMessage& message, GossipMessage& answer,
                               GossipTime now) {
  for (const GossipId id : message.certificates_wanted)
    for (const LoaddCertificate& certificate : signatures_->certificates(id))
      if (answer.certificates.size() < kMaxGossipCertificates)
        answer.certificates.push_back({id, certificate});

  // Only those that were asked for cost the time to check them.
  std::vector<AgedVector> ready;
  for (const NamedCertificate& named : message.certificates) {
    const auto is_its = [&](const AgedVector& vector) { return vector.said->id == named.id; };
    const auto waiting = std::ranges::find_if(waiting_, is_its);
    const auto node = members_->find(named.id);
    if (!node || (waiting == waiting_.end() && std::ranges::none_of(ready, is_its))) continue;
    const CertificateCheck check = signatures_->learn((*members_)[*node], named.certificate);
    if (named.id == id_ && check == CertificateCheck::kSecond) parting_ = Parting::kFenced;
    if (waiting == waiting_.end()) continue;
    ready.push_back(*waiting);
    waiting_.erase(waiting);
  }
  // Not asked for again, should the certificate have been another one: the vector will come again.
  GossipMessage ignored;
  for (const AgedVector& vector : ready) take_vector(vector, ignored, now);
}

void Gossip::take_accusations(const GossipMessage& message, GossipMessage& answer, GossipTime now) {
  std::size_t corrections = 0;
  for (const Accusation& accusation : message.accusations) {
    if (accusation.accused == id_) {
      accused_ = true;
      add_own(answer, now);
      continue;
    }
    const auto node = members_->find(accusation.accused);
    if (!node || !members_->find(accusation.accuser) || accusation.accuser == accusation.accused)
      continue;
    // Nobody accuses sooner. Who could would have all others suspected, and be the only one left to
    // get jobs.
    if (accusation.age < settings_.suspicion.patience) continue;
    const milliseconds since = now.boot - accusation.age;
    const NodeTable::Known& known = table_[*node];
    if (known.said && known.said->parting != Parting::kNone) continue;
    if (!known.said || !Suspicion::refutes(known.made, since)) {
      suspicion_.accuse(*node, accusation.accuser, since, spread());
    } else if (corrections < kMostCorrections) {
      ++corrections;
      add_vector(answer, *node, now);
    }
  }
}

/// Others that do not reach a node ask this one to try.
void Gossip::take_errands(MemberIndex from, const GossipMessage& message, GossipTime now) {
  for (const GossipId id : message.answered)
    if (const auto node = members_->find(id)) suspicion_.heard(*node, 0, now);
  for (const GossipId id : message.try_for_me) {
    const auto node = members_->find(id);
    if (!node || node == self_ || node == from || errands_.size() == kMostErrands) continue;
    const bool known = std::ranges::any_of(errands_, [&](const Errand& errand) {
      return errand.node == *node && errand.asker == from;
    });
    if (known) continue;
    errands_.push_back({*node, from, now.steady + kErrandLasts});
    // Not this node's own question, or it would send others on the same errand.
    GossipMessage message;
    message.number = next_number();
    send(*node, std::move(message), now);
  }
}

void Gossip::report_errands(MemberIndex done, GossipTime now) {
  if (errands_.empty()) return;
  std::vector<MemberIndex> askers;
  std::erase_if(errands_, [&](const Errand& errand) {
    if (errand.node != done) return false;
    askers.push_back(errand.asker);
    return true;
  });
  for (const MemberIndex asker : askers) {
    GossipMessage message;
    message.answered.push_back(members_->id(done));
    send(asker, std::move(message), now);
  }
}

void Gossip::take_list(MemberIndex from, const GossipMessage& message, GossipMessage& answer,
                       GossipTime now) {
  const std::uint64_t serial = members_->list().serial();
  const GossipId id = members_->id(from);
  for (const ListPiece& piece : message.list) {
    if (piece.total == 0) {
      if (auto asked = ListTransfer::answer(piece, serial, members_->file()))
        answer.list.push_back(*std::move(asked));
      return;
    }
    ListTransfer::Progress progress = transfer_.take(id, piece, now.steady);
    if (progress.ask) answer.list.push_back(*std::move(progress.ask));
    if (progress.text) outside_.newer_membership(*std::move(progress.text));
    return;
  }
  if (message.serial <= serial) return;
  if (auto ask = transfer_.offered(id, message.serial, now.steady))
    answer.list.push_back(*std::move(ask));
}

}  // namespace drover

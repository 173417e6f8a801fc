#include "loadd/gossip/message.h"

#include <algorithm>
#include <limits>

namespace drover {
namespace {

using std::chrono::milliseconds;

constexpr std::uint8_t kFormat = 1;
constexpr std::uint8_t kWantsExchange = 1, kHasHost = 2;
constexpr std::size_t kHeaderBytes = 1 + 4 + 4 + 1 + 8;
constexpr std::size_t kCounts = 7;
constexpr std::size_t kAccusationBytes = 8 + 8 + 4;

std::uint32_t wire_age(milliseconds age) {
  return static_cast<std::uint32_t>(
      std::clamp<std::int64_t>(age.count(), 0, std::numeric_limits<std::uint32_t>::max()));
}

void write_ids(WireWriter& w, const std::vector<GossipId>& ids) {
  w.number(static_cast<std::uint8_t>(ids.size()));
  for (const GossipId id : ids) w.number(id);
}

class MessageReader {
 public:
  explicit MessageReader(ByteView bytes) : r_(bytes) {}

  Result<GossipMessage> read() {
    GossipMessage m;
    if (r_.number<std::uint8_t>() != kFormat) return malformed("gossip: unknown message format");
    m.number = r_.number<std::uint32_t>();
    m.answers = r_.number<std::uint32_t>();
    const auto flags = r_.number<std::uint8_t>();
    m.exchange = flags & kWantsExchange;
    m.serial = r_.number<std::uint64_t>();
    for (std::size_t n = count(kMaxGossipVectors); n > 0; --n) {
      DROVER_TRY(AgedVector vector, aged_vector());
      m.vectors.push_back(std::move(vector));
    }
    for (std::size_t n = count(kMaxGossipAccusations); n > 0; --n) {
      const auto accused = r_.number<GossipId>();
      const auto accuser = r_.number<GossipId>();
      m.accusations.push_back({accused, accuser, milliseconds(r_.number<std::uint32_t>())});
    }
    m.try_for_me = ids();
    m.answered = ids();
    m.certificates_wanted = ids();
    for (std::size_t n = count(kMaxGossipCertificates); n > 0 && !r_.failed(); --n) {
      const auto id = r_.number<GossipId>();
      const ByteView bytes = r_.raw(kLoaddCertificateBytes);
      if (r_.failed()) break;
      DROVER_TRY(LoaddCertificate certificate, parse_certificate(bytes));
      m.certificates.push_back({id, certificate});
    }
    if (count(1) == 1) m.list.push_back(piece());
    if (flags & kHasHost) {
      m.physical_host = r_.number<std::uint64_t>();
      if (m.physical_host == 0) return malformed("gossip: invalid host");
    }
    DROVER_CHECK(r_.finish("gossip"));
    return m;
  }

 private:
  std::size_t count(std::size_t most) {
    const auto n = r_.number<std::uint8_t>();
    if (n <= most) return r_.failed() ? 0 : n;
    r_.raw(std::numeric_limits<std::size_t>::max());  // fails
    return 0;
  }
  std::vector<GossipId> ids() {
    std::vector<GossipId> all(count(kMaxGossipIds));
    for (GossipId& id : all) id = r_.number<GossipId>();
    return all;
  }
  Result<AgedVector> aged_vector() {
    const milliseconds age(r_.number<std::uint32_t>());
    const ByteView body = r_.raw(r_.number<std::uint8_t>());
    const auto signature = r_.record<Ed25519Signature>();
    if (r_.failed()) return malformed("gossip: truncated vector");
    DROVER_TRY(SharedVector said, parse_vector(body, signature));
    return AgedVector{std::move(said), age};
  }
  ListPiece piece() {
    ListPiece piece;
    piece.serial = r_.number<std::uint64_t>();
    piece.total = r_.number<std::uint32_t>();
    piece.offset = r_.number<std::uint32_t>();
    piece.bytes = r_.text(kMaxListPieceBytes);
    return piece;
  }

  WireReader r_;
};

}  // namespace

Bytes encode_message(const GossipMessage& m) {
  WireWriter w;
  w.number(kFormat);
  w.number(m.number);
  w.number(m.answers);
  w.number(static_cast<std::uint8_t>((m.exchange ? kWantsExchange : 0) |
                                     (m.physical_host != 0 ? kHasHost : 0)));
  w.number(m.serial);
  w.number(static_cast<std::uint8_t>(m.vectors.size()));
  for (const AgedVector& vector : m.vectors) {
    w.number(wire_age(vector.age));
    w.number(static_cast<std::uint8_t>(vector.said->body.size()));
    w.raw(vector.said->body);
    w.raw(vector.said->signature);
  }
  w.number(static_cast<std::uint8_t>(m.accusations.size()));
  for (const Accusation& accusation : m.accusations) {
    w.number(accusation.accused);
    w.number(accusation.accuser);
    w.number(wire_age(accusation.age));
  }
  write_ids(w, m.try_for_me);
  write_ids(w, m.answered);
  write_ids(w, m.certificates_wanted);
  w.number(static_cast<std::uint8_t>(m.certificates.size()));
  for (const NamedCertificate& named : m.certificates) {
    w.number(named.id);
    w.raw(encode_certificate(named.certificate));
  }
  w.number(static_cast<std::uint8_t>(m.list.size()));
  for (const ListPiece& piece : m.list) {
    w.number(piece.serial);
    w.number(piece.total);
    w.number(piece.offset);
    w.text(piece.bytes);
  }
  if (m.physical_host != 0) w.number(m.physical_host);
  return w.take();
}

std::size_t encoded_size(const GossipMessage& m) {
  std::size_t size = kHeaderBytes + kCounts + m.accusations.size() * kAccusationBytes +
                     (m.try_for_me.size() + m.answered.size() + m.certificates_wanted.size()) * 8 +
                     m.certificates.size() * (8 + kLoaddCertificateBytes);
  for (const AgedVector& vector : m.vectors) size += 4 + 1 + vector.said->bytes();
  for (const ListPiece& piece : m.list) size += 8 + 4 + 4 + 4 + piece.bytes.size();
  return size + (m.physical_host != 0 ? 8 : 0);
}

Result<GossipMessage> parse_message(ByteView bytes) {
  if (bytes.size() > kMaxGossipMessageBytes) return malformed("gossip: message too long");
  return MessageReader(bytes).read();
}

}  // namespace drover

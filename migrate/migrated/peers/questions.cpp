#include "migrate/migrated/peers/questions.h"

#include "common/cluster/node_order.h"
#include "common/cpu/cpuid_table.h"
#include "common/foreign_words.h"
#include "common/local/messages.h"
#include "common/log.h"
#include "common/net/secure_channel.h"
#include "common/protocol.h"
#include "migrate/migrated/peers/job_id.h"
#include "migrate/migrated/peers/tickets.h"

namespace drover {
namespace {

constexpr std::size_t kMostCpuWords = 256;
/// LOGIN_NAME_MAX of Linux.
constexpr std::size_t kMostNameBytes = 256;
constexpr std::size_t kMostWordsOfAnswer = 4096;
constexpr std::size_t kMostReplyBytes = 32 << 10;

Status check_job(const std::string& job) {
  if (!valid_job_id(job)) return malformed("malformed job id");
  return {};
}

Status check_prepare(const peer::PrepareBody& prepare) {
  DROVER_CHECK(check_job(prepare.job()));
  if (prepare.has_reservation()) DROVER_CHECK(check_job(prepare.reservation().job()));
  if (prepare.user().size() > kMostNameBytes || prepare.command().size() > kMostNameBytes)
    return malformed("name too long");
  if (prepare.epoch() == 0) return malformed("invalid epoch 0");
  if (prepare.pid() <= 1) return malformed("malformed pid");
  if (prepare.link().size() != kTicketBytes) return malformed("malformed link name");
  if (prepare.home().cpu_size() > static_cast<int>(kMostCpuWords))
    return malformed("too many CPU features");
  DROVER_CHECK(CpuidTable::decode(as_bytes(prepare.home().cpuid())));
  return {};
}

Status check_prepared(const peer::Prepared& prepared) {
  if (prepared.home_ticket().size() != kTicketBytes) return malformed("malformed ticket");
  if (!prepared.source_ticket().empty() && prepared.source_ticket().size() != kTicketBytes)
    return malformed("malformed ticket");
  return {};
}

bool is_answer(const peer::PeerMessage& message) {
  return message.has_prepared() || message.has_order_state() || message.has_refused();
}

Error refused_by(const std::string& node, const peer::Refused& refused) {
  return {refused.link_lost() ? ENOLINK : 0, node + " " + plain_words(refused.why()),
          ErrorKind::kNodeRefused};
}

peer::PeerMessage refusal_of_version(std::uint32_t theirs) {
  peer::PeerMessage answer;
  answer.mutable_refused()->set_why(
      fmt::format("speaks version {} of the protocol, not {}", kProtocol, theirs));
  return answer;
}

}  // namespace

Result<peer::PeerMessage> parse_peer_message(ByteView data) {
  DROVER_TRY(auto message, decode_message<peer::PeerMessage>(data, "peer message"));
  if (message.protocol() == 0) return malformed("no protocol");
  if (message.protocol() != kProtocol && !message.has_refused()) {
    message.clear_message();
    return message;
  }
  Status good;
  using Case = peer::PeerMessage;
  switch (message.message_case()) {
    case Case::kPrepareBody:
      good = check_prepare(message.prepare_body());
      break;
    case Case::kPrepared:
      good = check_prepared(message.prepared());
      break;
    case Case::kRefused:
      if (message.refused().why().size() > kMostWordsOfAnswer) good = malformed("text too long");
      break;
    case Case::kReleaseBody:
      good = check_job(message.release_body().job());
      break;
    case Case::kBodyState:
      good = check_job(message.body_state().job());
      break;
    case Case::kTakeBack:
      good = check_job(message.take_back().job());
      break;
    case Case::kRecalled:
      good = check_job(message.recalled().job());
      if (message.recalled().why_not().size() > kMostWordsOfAnswer)
        good = malformed("text too long");
      break;
    case Case::kLend:
      if (message.lend().ticket().size() != kTicketBytes ||
          message.lend().key().size() != sizeof(ChannelKey))
        good = malformed("malformed ticket or key");
      break;
    case Case::kOrder:
      if (message.order().request().size() > kMostOrderBytes ||
          (!message.order().request().empty() &&
           message.order().signature().size() != sizeof(Ed25519Signature)))
        good = malformed("malformed order");
      break;
    case Case::kOrderState:
      if (message.order_state().challenge().size() != kTicketBytes ||
          message.order_state().reply().size() > kMostReplyBytes)
        good = malformed("malformed reply to an order");
      break;
    case Case::MESSAGE_NOT_SET:
      good = malformed("unknown message type");
      break;
  }
  if (!good) return good.error().within("peer message");
  return message;
}

Result<std::unique_ptr<Questions>> Questions::create(EventLoop& loop, ControlBus& bus,
                                                     Asked asked) {
  std::unique_ptr<Questions> self(new Questions(loop, bus, std::move(asked)));
  DROVER_TRY(self->watch_,
             loop.watch(bus.poll_fd(), EPOLLIN, [q = self.get()](std::uint32_t) { q->drain(); }));
  return self;
}

void Questions::ask(const std::string& node, peer::PeerMessage question, Answered answered) {
  const std::uint64_t number = next_++;
  question.set_question(number);
  Open& open = open_[number];
  open.node = node;
  open.answered = std::move(answered);
  const Status sent = send(node, question);
  open.question = std::move(question);
  if (sent)
    open.timer = loop_.after(kAskAgain, [this, number] { ask_again(number); });
  else
    open.timer = loop_.after({}, [this, number, why = sent.error()] { close(number, why); });
}

/// Places are prepared once for each epoch, however often they are asked for.
void Questions::ask_again(std::uint64_t number) {
  const auto found = open_.find(number);
  if (found == open_.end()) return;
  Open& open = found->second;
  if (const Status sent = send(open.node, open.question); !sent)
    log_info("control bus: to {}: {}", open.node, sent.error().message());
  const Error why = node_refusal(open.node + " is not responding");
  open.timer = loop_.after(kPatience - kAskAgain, [this, number, why] { close(number, why); });
}

void Questions::tell(const std::string& node, peer::PeerMessage message) {
  message.set_question(0);
  if (const Status sent = send(node, message); !sent)
    log_info("control bus: to {}: {}", node, sent.error().message());
}

Status Questions::send(const std::string& node, peer::PeerMessage& message) {
  message.set_oldest_protocol(kProtocol);
  message.set_protocol(kProtocol);
  return bus_.send(node, encode_message(message));
}

void Questions::drain() {
  while (const auto message = bus_.receive()) take(*message);
}

void Questions::take(const BusMessage& received) {
  const auto message = parse_peer_message(received.payload);
  if (!message)
    return log_warn_about(received.from, "from {}: {}", received.from, message.error().message());
  if (message->protocol() != kProtocol)
    log_warn_about(received.from, "{} {}", received.from,
                   speaks_other_protocol(message->protocol()));
  if (is_answer(*message)) {
    const auto open = open_.find(message->question());
    // A node answers only what it was asked itself.
    if (open == open_.end() || open->second.node != received.from) return;
    if (message->has_refused())
      close(message->question(), refused_by(received.from, message->refused()));
    else
      close(message->question(), *message);
    return;
  }
  auto answer = message->protocol() == kProtocol ? asked_(received.from, *message)
                                                 : refusal_of_version(message->protocol());
  if (!answer || message->question() == 0) return;
  answer->set_question(message->question());
  if (const Status sent = send(received.from, *answer); !sent)
    log_info_about(received.from, "control bus: to {}: {}", received.from, sent.error().message());
}

void Questions::close(std::uint64_t number, Result<peer::PeerMessage> outcome) {
  const auto found = open_.find(number);
  if (found == open_.end()) return;
  const Answered answered = std::move(found->second.answered);
  open_.erase(found);
  answered(std::move(outcome));
}

}  // namespace drover

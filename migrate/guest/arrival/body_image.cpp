#include "migrate/guest/arrival/body_image.h"

#include <algorithm>
#include <ctime>

#include "common/clock.h"
#include "common/log.h"
#include "common/process/time/clock_offsets.h"
#include "migrate/image/capture.h"
#include "migrate/image/content_transfer.h"
#include "migrate/image/foreign_vdso.h"
#include "migrate/lease.h"

namespace drover {
namespace {

/// Home waits 20 s for the answer to an offer, and a second more for each heartbeat.
MayWait keep_home_waiting(SecureChannel& home, std::chrono::seconds longest) {
  const auto began = std::chrono::steady_clock::now();
  return [&home, beaten = std::make_shared<std::chrono::steady_clock::time_point>(began),
          deadline = began + longest]() -> Status {
    const auto now = std::chrono::steady_clock::now();
    if (now >= deadline) return Error{ETIMEDOUT, "wait for file contents"};
    for (; *beaten + kHeartbeatPeriod <= now; *beaten += kHeartbeatPeriod)
      DROVER_CHECK(home.send(type(FrameType::kHeartbeat), {}));
    return {};
  };
}

}  // namespace

Result<bool> Arrival::on_frame(const Frame& frame, SecureChannel& channel) {
  switch (static_cast<FrameType>(frame.type)) {
    case FrameType::kIdentity: {
      DROVER_TRY(const Identity identity, Identity::decode(frame.payload));
      DROVER_CHECK(on_identity(identity));
      receiver_.emplace(*this, builder_->memory());
      builder_->make_trackable();
      return false;
    }
    case FrameType::kOfferContent:
      DROVER_CHECK(on_content_offer(frame.payload, channel));
      return false;
    case FrameType::kComingContent: {
      if (is_hop_) break;
      DROVER_TRY(const ContentOffer coming, ContentOffer::decode(frame.payload));
      // The offer may already be waiting behind it.
      if (!may_work_ahead_) may_work_ahead_ = keep_home_waiting(channel, kLongestWorkAhead);
      contents_.take_own_copies(coming, may_work_ahead_);
      return false;
    }
    case FrameType::kRound:
    case FrameType::kLayout:
      DROVER_CHECK(end_round());
      break;
    case FrameType::kOfferBase:
    case FrameType::kFromBase:
    case FrameType::kBasePages:
      DROVER_CHECK(on_base(frame, channel));
      return false;
    case FrameType::kContent:
      DROVER_CHECK(contents_.on_piece(frame.payload));
      return false;
    case FrameType::kImageEnd:
      if (!receiver_ || !receiver_->state()) return malformed("truncated image");
      return true;
    default:
      break;
  }
  if (!receiver_ || !ImageReceiver::takes(frame))
    return malformed("unexpected message " + std::to_string(frame.type) + " in the image");
  DROVER_CHECK(receiver_->take(frame));
  if (frame.type == type(FrameType::kState)) DROVER_CHECK(load(*receiver_->state()));
  return false;
}

Status Arrival::on_base(const Frame& frame, SecureChannel& channel) {
  if (!receiver_ || receiver_->layout() || is_hop_)
    return malformed("unexpected pages of its siblings in the image");
  if (frame.type == type(FrameType::kOfferBase)) {
    DROVER_TRY(const auto offer, decode_record<BaseOffer>(frame.payload, "offer of pages"));
    return base_.on_offer(offer, channel);
  }
  if (frame.type == type(FrameType::kBasePages)) {
    DROVER_CHECK(receive_pages(std::bind_front(&HostedBase::write, &base_),
                               receiver_->stage().areas(), frame.payload));
    return {};
  }
  DROVER_TRY(const auto range, decode_record<ForeignRange>(frame.payload, "pages of siblings"));
  DROVER_CHECK(base_.on_range(range));
  return receiver_->defer(range);
}

// What cannot be mapped is not to wait for the pause.
Status Arrival::end_round() {
  DROVER_TRY(const bool has_used_base, base_.end_round());
  return has_used_base ? receiver_->copy_deferred(base_.mappable()) : Status{};
}

Status Arrival::on_content_offer(ByteView payload, SecureChannel& channel) {
  DROVER_TRY(const ContentOffer offer, ContentOffer::decode(payload));
  if (!is_hop_) spare_home(offer, channel);
  may_work_ahead_ = {};
  // The source of a hop has mapped other files since its first offer.
  if (is_hop_ && receiver_ && !receiver_->layout()) contents_.withdraw(offer.first_index);
  DROVER_TRY(const ContentWant want, contents_.on_offer(offer));
  return channel.send(type(FrameType::kWantContent), want.encode());
}

/// Gets what it can of the contents from others.
void Arrival::spare_home(const ContentOffer& offer, SecureChannel& home) {
  const MayWait may_wait = keep_home_waiting(home, kLongestLoan);
  contents_.await_others(offer, may_wait);
  contents_.take_own_copies(offer, may_wait);
  if (const Status got = dial_lender_ ? contents_.borrow(offer, dial_lender_, may_wait) : Status{};
      !got)
    log_info("cannot take file contents from another node: {}", got.error().message());
}

Status Arrival::on_identity(const Identity& identity) {
  if (builder_) return malformed("duplicate identity in the image");
  if (identity.uid != hosting_.job_uid)
    return denied("the image belongs to another user's process");
  DROVER_TRY(const ByteView vdso, own_vdso());
  same_vdso_ = identity.vdso_digest == sha256(vdso);
  own_vdso_build_ = vdso_build(vdso);
  hosted_.identity = identity;
  SandboxSpec spec;
  spec.job_uid = hosting_.job_uid;
  spec.job_gid = hosting_.job_gid;
  spec.outer_uid = hosting_.outer_uid;
  spec.host_name = identity.host_name;
  spec.domain_name = identity.domain_name;
  // Offsets count from the machine's own clocks, and this node may itself live in a time
  // namespace (time_namespaces(7)).
  DROVER_TRY(const ClockOffsets own, ClockOffsets::own());
  spec.monotonic_offset_ns = own.monotonic_ns + hosting_.clocks.ahead.monotonic_ns;
  spec.boottime_offset_ns = own.boottime_ns + hosting_.clocks.ahead.boottime_ns;
  if (hosting_.protection) spec.map_base = hosting_.protection->map_base;
  DROVER_CHECK(sandbox_->set_up(spec));
  // Before anything else of the image is read: what made the sandbox is needed no more.
  DROVER_CHECK(enter_guest_root(hosting_.guest_root));
  DROVER_CHECK(confine_self());
  DROVER_TRY(auto blank, sandbox_->make_blank(identity.pid));
  DROVER_TRY(builder_, BodyBuilder::over(std::move(blank)));
  if (hosting_.freezable) builder_->make_freezable();
  if (hosting_.protection)
    builder_->make_recordable(hosting_.protection->mode != ProtectOrder::kRecord);
  return {};
}

Result<Bytes> Arrival::foreign_vdso() {
  if (same_vdso_) return Bytes();
  const HostedContents& contents = contents_.contents();
  const auto found = std::ranges::find(contents.all, hosted_.identity.vdso_digest, &Content::key);
  const auto index = static_cast<std::uint32_t>(found - contents.all.begin());
  constexpr std::uint64_t kMostSize = 1 << 20;
  if (found == contents.all.end() || !contents_.usable(index) || found->size > kMostSize) {
    return refusal("the vDSO of its kernel differs");
  }
  Bytes vdso(found->size);
  DROVER_CHECK(read_hosted_content(contents.files[index], 0, vdso));
  // Of the same build, but made for another CPU: ours does.
  return vdso_build(vdso) == own_vdso_build_ ? Bytes() : vdso;
}

Status Arrival::lay_out(const Layout& layout, Stage& stage, const PageSet& /*held*/) {
  HostedContents& contents = contents_.contents();
  for (const Area& area : layout.areas) {
    if (area.kind != AreaKind::kContent) continue;
    if (!contents_.usable(area.content))
      return malformed("layout: refers to content that was not sent");
  }
  DROVER_TRY(Bytes vdso, foreign_vdso());
  if (!vdso.empty()) hosted_.foreign_specials = layout.specials;
  const BodyBuilder::Base base{
      &base_.file(), base_.parts_to_map(layout.areas, receiver_->deferred(), stage.filled())};
  DROVER_CHECK(receiver_->copy_deferred(base.pages()));
  DROVER_CHECK(builder_->lay_out(layout, contents.files, std::move(vdso), base, stage));
  hosted_.mapped = builder_->mapped();
  for (const SpecialArea& special : layout.specials)
    if (special.name == "[vdso]") hosted_.vdso = special.range;
  return {};
}

Status Arrival::load(const ProcessState& state) {
  if (state.threads.front().tid != hosted_.identity.pid) {
    return malformed("the first thread in the image is not the main thread");
  }
  if (ahead_of_clock(state) > kMostClockAhead) {
    return refusal("its clock is too far ahead to wait for");
  }
  DROVER_CHECK(builder_->complete_memory(*receiver_->layout(), receiver_->stage()));
  DROVER_CHECK(builder_->load_foreign_vdso(*receiver_->layout(), state));
  DROVER_CHECK(builder_->adapt_to_cpu(state, hosting_.home_cpu));
  DROVER_CHECK(
      builder_->load(state, hosted_.identity, *receiver_->layout(), contents_.contents(), cached_));
  hosted_.memory = state.memory;
  hosted_.auxiliary_vector = state.auxiliary_vector;
  hosted_.personality = state.personality;
  hosted_.extended_permission = state.extended_permission;
  hosted_.membarrier = state.membarrier;
  hosted_.cpu = state.cpu;
  hosted_.overruns = state.overruns;
  for (const ThreadState& t : state.threads) {
    hosted_.undelivered[t.tid] = t.undelivered;
    hosted_.threads_cpu[t.tid] = t.cpu;
  }
  return {};
}

std::int64_t Arrival::ahead_of_clock(const ProcessState& state) const {
  return state.monotonic_ns - (now_ns(CLOCK_MONOTONIC) + hosting_.clocks.ahead.monotonic_ns);
}

// The program must never see a clock step back.
Status Arrival::wait_for_clock() {
  for (;;) {
    const std::int64_t ahead = ahead_of_clock(*receiver_->state());
    if (ahead <= 0) return {};
    const timespec pause{ahead / 1'000'000'000, ahead % 1'000'000'000};
    nanosleep(&pause, nullptr);
  }
}

Result<Body> Arrival::take_body() {
  DROVER_CHECK(wait_for_clock());
  hosted_.contents = std::move(contents_.contents());
  hosted_.tracker = builder_->take_tracker();
  return builder_->finish(*receiver_->state());
}

}  // namespace drover

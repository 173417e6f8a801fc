// The states of a guest until its body runs.
#include "migrate/contentd/cache_server.h"
#include "migrate/guest/journal/image_relay.h"
#include "migrate/guest/journal/replay.h"
#include "migrate/guest/rerun/rerun.h"
#include "migrate/guest/states/guest_state.h"
#include "migrate/image/content_transfer.h"

namespace drover {
namespace {

class AwaitingCommit final : public GuestState {
 public:
  /// `has_hopped`: the image has come from another guest. `replay`: null if there was none.
  AwaitingCommit(GuestParts& guest, bool has_hopped, std::unique_ptr<Replay> replay)
      : GuestState(guest, GuestPhase::kAwaitingCommit),
        has_hopped_(has_hopped),
        replay_(std::move(replay)) {}

  Turn take_turn() override {
    HostedBody& body = *guest_.body;
    DROVER_TRY(const bool stopped, home_.await_commit(trace()));
    guest_.report_state(false);  // from now on migrated waits for us as long as home does
    DROVER_CHECK(trace().step("guest.image.committed"));
    DROVER_CHECK(body.begin_service());
    if (replay_) DROVER_CHECK(replay_->hand_over());
    DROVER_CHECK(stopped ? body.supervisor().group_stop() : body.run());
    if (!replay_) DROVER_CHECK(home_.send(FrameType::kRunning));
    if (has_hopped_) DROVER_CHECK(body.supervisor().declare_anew());
    DROVER_CHECK(body.supervisor().tell_cpu_used());
    DROVER_CHECK(body.end_bundle());
    DROVER_CHECK(trace().step("guest.image.running"));
    return serve_home(guest_);
  }

 private:
  bool has_hopped_;
  std::unique_ptr<Replay> replay_;
};

// The body needs no lease for this: it can have no effect before the commit.
class Replaying final : public GuestState {
 public:
  explicit Replaying(GuestParts& guest) : GuestState(guest, GuestPhase::kReplaying) {}

  Turn take_turn() override {
    constexpr int kSequenceBits = 40;
    HostedBody& body = *guest_.body;
    body.body().first_sequence = guest_.epoch << kSequenceBits;
    auto replay = std::make_unique<Replay>(body.body(), body.files(), home_.channel(),
                                           *guest_.hosting.protection);
    DROVER_CHECK(body.supervise());
    DROVER_CHECK(trace().step("guest.replay.begun"));
    DROVER_CHECK(replay->run(body.supervisor(), body.children(), [&] { return body.say_alive(); }));
    DROVER_CHECK(trace().step("guest.replay.ended"));
    return Next(std::make_unique<AwaitingCommit>(guest_, false, std::move(replay)));
  }
};

class Rerunning final : public GuestState {
 public:
  explicit Rerunning(GuestParts& guest) : GuestState(guest, GuestPhase::kReplaying) {}

  Turn take_turn() override {
    HostedBody& body = *guest_.body;
    Rerun rerun(body.body(), body.files(), home_.channel(), *guest_.hosting.protection);
    DROVER_CHECK(body.supervise());
    DROVER_CHECK(trace().step("guest.replay.begun"));
    DROVER_CHECK(rerun.run(body.departure_parts([&] { return body.say_alive(); }), body.children(),
                           [this] { return trace().step("guest.replay.ended"); }));
    // Home closes the channel when it has read all. If we did, a reset might destroy the rest.
    DROVER_CHECK(body.supervisor().group_stop());
    static_cast<void>(home_.channel().receive_within(HomeLink::kPatience));
    return std::make_unique<GuestState>(guest_, GuestPhase::kDiscarded);
  }
};

class Receiving final : public GuestState {
 public:
  explicit Receiving(GuestParts& guest) : GuestState(guest, GuestPhase::kTakingImage) {}

  Status enter() override {
    if (!guest_.sandbox) return guest_.sandbox.error();
    arrival_.emplace(guest_.hosting, *guest_.sandbox, *guest_.contents);
    return {};
  }

  Turn take_turn() override {
    DROVER_TRY(const Frame frame, from().receive_within(HomeLink::kPatience));
    DROVER_TRY(const bool was_order, take_order(frame));
    if (was_order) return Next();
    // From the target of a hop, a heartbeat means that it takes the image.
    if (source_ && home_.take_turn_to_beat())
      DROVER_CHECK(home_.send(FrameType::kHeartbeat, encode_record(GuestHeartbeat{})));
    const Result<bool> is_complete = take_part(frame);
    if (is_complete) return *is_complete ? finish() : Next();
    // Whoever sends it must not wait for an answer that will not come.
    WireWriter words;
    words.text(is_complete.error().message());
    if (source_) static_cast<void>(source_->send(type(FrameType::kFailed), words.data()));
    return is_complete.error();
  }

 private:
  SecureChannel& from() { return source_ ? *source_ : home_.channel(); }

  /// What home says before the image.
  Result<bool> take_order(const Frame& frame) {
    auto& protection = guest_.hosting.protection;
    const auto kind = static_cast<FrameType>(frame.type);
    if (source_) return false;
    if (kind == FrameType::kHeartbeat) return true;
    if (kind == FrameType::kProtect) {
      DROVER_TRY(protection, decode_record<ProtectOrder>(frame.payload, "protection"));
      arrival_->protect(*protection);
    } else if (kind == FrameType::kTakeSnapshot && protection) {
      DROVER_CHECK(relay_.begin());
    } else if (kind == FrameType::kLender) {
      DROVER_TRY(const HopOrder lender, HopOrder::decode(frame.payload));
      arrival_->borrow_by([this, lender](std::chrono::milliseconds patience) {
        return dial_lender(guest_.control, lender, patience);
      });
    } else if (kind == FrameType::kHop) {
      DROVER_TRY(const HopOrder expected, HopOrder::decode(frame.payload));
      DROVER_TRY(source_, accept_source(guest_.control, expected, [this] { return home_waits(); }));
      arrival_->expect_hop();
    } else {
      return false;
    }
    return true;
  }

  // Before the body is ready, home says nothing; it may give the move up.
  Status home_waits() {
    DROVER_TRY(const std::optional<Frame> frame, home_.channel().receive());
    return frame ? Status(malformed("unexpected message from the home node")) : Status{};
  }

  /// True: it was the last.
  Result<bool> take_part(const Frame& frame) {
    DROVER_CHECK(relay_.pass_on(frame));
    DROVER_TRY(const bool is_last, arrival_->on_frame(frame, from()));
    const auto kind = static_cast<FrameType>(frame.type);
    if (kind == FrameType::kIdentity) DROVER_CHECK(trace().step("guest.image.place-made"));
    if (kind == FrameType::kLayout) DROVER_CHECK(trace().step("guest.image.laid-out"));
    if (kind == FrameType::kState) DROVER_CHECK(trace().step("guest.image.pages-taken"));
    return is_last;
  }

  Turn finish() {
    DROVER_CHECK(trace().step("guest.image.loaded"));
    DROVER_TRY(Body body, arrival_->take_body());
    DROVER_CHECK(relay_.end(arrival_->hosted()));
    guest_.image = std::move(arrival_->hosted());
    guest_.body.emplace(std::move(body), *arrival_, guest_.image, guest_.hosting, *guest_.contents,
                        home_, guest_.control);
    DROVER_CHECK(filter_self());
    const auto& protection = guest_.hosting.protection;
    if (protection && protection->mode == ProtectOrder::kReplay)
      return Next(std::make_unique<Replaying>(guest_));
    if (protection && protection->mode == ProtectOrder::kRerun)
      return Next(std::make_unique<Rerunning>(guest_));
    return Next(std::make_unique<AwaitingCommit>(guest_, source_.has_value(), nullptr));
  }

  std::optional<Arrival> arrival_;
  std::optional<SecureChannel> source_;  // the other guest, in a hop
  ImageRelay relay_{home_.channel()};
};

Result<HomeCpu> home_cpu_in(const order::HostBody& host) {
  HomeCpu cpu;
  if (!host.state_format().empty()) {
    DROVER_TRY(cpu.format, StateFormat::decode(as_bytes(host.state_format())));
  }
  if (!host.cpuid().empty()) {
    DROVER_TRY(cpu.cpuid, CpuidTable::decode(as_bytes(host.cpuid())));
  }
  cpu.has_more = host.lacks_instructions();
  cpu.is_hidden = host.shows_own_cpu();
  return cpu;
}

class Starting final : public GuestState {
 public:
  explicit Starting(GuestParts& guest) : GuestState(guest, GuestPhase::kStarting) {}

  Turn take_turn() override {
    std::vector<OwnedFd> fds;
    DROVER_TRY(const auto order, next_order(guest_.control, fds, std::chrono::seconds(60)));
    if (!order.has_host_body() || fds.size() < 2 || fds.size() > 3)
      return malformed("the first command from migrated is not HostBody");
    guest_.control.keep(std::move(fds[1]));
    if (fds.size() == 3)
      guest_.contents = std::make_unique<CacheClient>(LocalSocket(std::move(fds[2])));
    else
      guest_.contents = std::make_unique<MemoryStore>();
    const order::HostBody& host = order.host_body();
    Hosting& hosting = guest_.hosting;
    hosting.job = host.job();
    hosting.job_uid = host.job_uid();
    hosting.job_gid = host.job_gid();
    hosting.outer_uid = host.outer_uid();
    hosting.freezable = host.freezable();
    DROVER_TRY(hosting.home_cpu, home_cpu_in(host));
    guest_.epoch = host.epoch();
    guest_.debug.refresh();
    DROVER_TRY(hosting.clocks, home_.open(std::move(fds.front()), host));
    DROVER_CHECK(trace().step("guest.image.begun"));
    return Next(std::make_unique<Receiving>(guest_));
  }
};

}  // namespace

GuestState::Next await_order(GuestParts& guest) { return std::make_unique<Starting>(guest); }

}  // namespace drover

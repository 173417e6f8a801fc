#include "migrate/deputy/protection/protection.h"

#include <malloc.h>

#include <algorithm>

#include "common/clock.h"
#include "common/reason.h"

namespace drover {
namespace {

constexpr int kRestPerTransfer = 7, kRestPerCpuTime = 30;
constexpr std::chrono::milliseconds kBetweenTriesForTurn{100};

std::string_view doubt_in_words(Doubt doubt) {
  switch (doubt) {
    case Doubt::kNone:
      break;
    case Doubt::kThreads:
      return "it has made system calls with several threads since its last snapshot";
    case Doubt::kSignal:
      return "a signal has interrupted its computing since its last snapshot";
    case Doubt::kClocks:
      return "it reads the clock too often for that to be recorded";
    case Doubt::kInterruptedCall:
      return "one of its system calls was interrupted since its last snapshot";
    case Doubt::kRandomBytes:
      return "it has drawn too many random bytes since its last snapshot";
    case Doubt::kInstructions:
      return "it may use RDTSC, RDRAND or RDSEED too often, or in too many places, for that to be "
             "recorded";
  }
  return "";
}

/// Has a supervisor record the body that it is about to get.
Status order_recording(SupervisorLink& target) {
  return target.channel().send_soon(type(FrameType::kProtect), encode_record(ProtectOrder{}));
}

}  // namespace

Status Protection::begin() {
  link_.channel().set_tap(&stored_);
  return order_recording(link_);
}

// Where home has no image now, the spool has no room.
Result<std::unique_ptr<StoredProcess>> Protection::begin_hop(SupervisorLink& target) {
  DROVER_CHECK(order_recording(target));
  ordered_at_ = now();
  auto relayed = std::make_unique<StoredProcess>(directory_);
  if (stored_.image() == nullptr) return relayed;
  DROVER_CHECK(
      target.channel().send_soon(type(FrameType::kTakeSnapshot), encode_record(SnapshotOrder{})));
  relayed->expect_snapshot();
  target.channel().set_tap(relayed.get());
  return relayed;
}

Status Protection::check_departure() const {
  if (need_ != Need::kIfBeyondRecovery || stored_.image() != nullptr) return {};
  return refusal(why_not(), Reason::kUnprotected);
}

void Protection::note_departure(AwayProcess& process, HomeFiles& files) {
  effects_.emplace(process.pid, files, process.threads, stored_);
  copies_ = std::make_unique<MappedCopies>(directory_, process);
  if (stored_.image() != nullptr) copies_->tend();
  stored_.begin_service();
  image_taken_ = protected_at_ = stored_at_ = now();
  schedule_ = SnapshotSchedule(now());
}

void Protection::note_hop(StoredProcess& relayed) {
  link_.channel().set_tap(&stored_);
  stored_.begin_anew(relayed);
  stored_.take_ended_snapshot();
  protected_at_ = now();
  has_last_snapshot_ = false;
  wishes_.clear();
  effects_->note_hop();
  if (stored_.image() == nullptr) return schedule_.note_hop(now());
  schedule_ = SnapshotSchedule(now());
  note_new_image();
}

void Protection::note_recovery() {
  link_.channel().set_tap(&stored_);
  stored_.forget_snapshot();
  stored_.take_ended_snapshot();  // its duration says nothing
  protected_at_ = now();
  wishes_.clear();
}

// What the rerun has read is as old as the image before, and what it has written is newer than
// this.
Status Protection::note_rerun(StoredProcess& outcome, std::uint64_t position) {
  DROVER_CHECK(stored_.replace_image(outcome, position));
  has_last_snapshot_ = false;
  ordered_at_ = image_began_;
  note_new_image();
  return {};
}

Status Protection::on_wish_to_write(ByteView payload) {
  DROVER_TRY(const auto asked, decode_record<WriteAsked>(payload, "request to write"));
  if (wishes_.size() > kMostThreadsAway) return malformed("too many requests to write");
  wishes_.push_back({asked, now()});
  return {};
}

// Without an image, a snapshot that is ordered later refers to nothing that the process has got by
// now.
void Protection::pin(const Sha256Digest& digest, std::uint64_t size,
                     const PinnedContents::Read& read) {
  if (size == 0 || (stored_.image() == nullptr && !stored_.expects_snapshot())) return;
  if (const Status pinned = pins_.pin(digest, size, read); !pinned)
    stored_.drop(pinned.error().message());
}

void Protection::tend(bool may_order, std::uint64_t bytes, std::chrono::nanoseconds cpu_away) {
  reported_bytes_ = bytes;
  cpu_away_ = cpu_away;
  if (const auto ended = stored_.take_ended_snapshot()) note_snapshot(*ended);
  if ((is_protected() && !copies_->have_failed()) || !may_order) protected_at_ = now();
  if (stored_.image() != nullptr || !may_order) stored_at_ = now();
  end_turn_if_over();
  std::erase_if(wishes_, [&](const Wish& wish) {
    const auto when = decide(wish, may_order);
    // A link that has failed does so again.
    if (when)
      static_cast<void>(
          link_.send(FrameType::kMayWrite, encode_record(WriteAllowed{wish.asked.fd, *when})));
    return when.has_value();
  });
  if (!may_order || stored_.expects_snapshot()) return;
  if (schedule_.is_due(as_scheduled(), now()) && !turn_ && take_turn()) order_snapshot();
}

SnapshotSchedule::Process Protection::as_scheduled() const {
  return {bytes(),
          stored_.journal().size() + stored_.sent().size(),
          work(),
          lack(),
          need_ == Need::kIfInDoubt,
          effects_->has_burst_ended()};
}

// A write of racing threads waits for the homecoming, unless that is slow in coming.
std::optional<WriteAllowed::When> Protection::decide(const Wish& wish, bool may_order) {
  constexpr std::chrono::seconds kForHomecoming{3};
  constexpr std::chrono::milliseconds kForTurn{300};
  if (raced_at_ && now() - *raced_at_ < kForHomecoming) return std::nullopt;
  if (!may_order || stored_.image() == nullptr || !effects_->is_irrevocable(wish.asked.fd))
    return WriteAllowed::kNow;
  const bool is_race = wish.asked.has_several_writers != 0;
  if (schedule_.affords_holding_write(as_scheduled(), is_race && need_ != Need::kNever, now())) {
    if (!stored_.expects_snapshot() && (turn_ ? is_race : take_turn())) order_snapshot();
    if (stored_.expects_snapshot()) {
      writes_held_since_ = std::min(wish.since, writes_held_since_.value_or(wish.since));
      return WriteAllowed::kAfterSnapshot;
    }
    if (is_race && need_ != Need::kNever && now() - wish.since < kForTurn) return std::nullopt;
  }
  if (!is_race || need_ == Need::kNever || raced_at_) return WriteAllowed::kNow;
  raced_at_ = now();
  return std::nullopt;
}

// Once its node is silent, to evict a process might be to kill it.
bool Protection::tend_spool() {
  constexpr std::chrono::milliseconds kCheckPeriod{100};
  const bool is_needed =
      stored_.image() != nullptr && (link_.is_lost() || !link_.check_silence(2 * kHeartbeatPeriod));
  if (is_needed != static_cast<bool>(hold_)) {
    hold_ = is_needed ? directory_.hold() : OwnedFd();
    base_hold_ = is_needed && stored_.image()->base ? stored_.image()->base->hold() : OwnedFd();
  }
  if (now() - spool_checked_ >= kCheckPeriod) {
    spool_checked_ = now();
    drop_if_evicted();
    renew_pins();
  }
  if (stored_.image() != nullptr) return copies_->tend();
  copies_->drop();
  return false;
}

void Protection::drop_if_evicted() {
  const Status intact = stored_.check_intact();
  if (intact) return;
  if (stored_.image() != nullptr) directory_.expect_image_of(stored_.image()->whole_bytes);
  stored_.drop(intact.error().message());
}

// Others get a chance before it is taken again.
void Protection::end_turn_if_over() {
  if (!turn_ || now() < turn_ends_) return;
  turn_.reset();
  next_try_ = now() + kBetweenTriesForTurn;
}

std::string Protection::why_not() const {
  if (raced_at_)
    return "several of its threads write to one pipe, socket or shared file, too often for "
           "snapshots";
  if (stored_.image() == nullptr) return stored_.check_whole().error().message();
  if (const Status intact = stored_.check_intact(); !intact) return intact.error().message();
  if (std::string why = copies_->why_lacking(); !why.empty()) return why;
  return std::string(doubt_in_words(stored_.head().doubt));
}

bool Protection::is_lacking() const {
  constexpr std::chrono::seconds kPatience{5};
  if (raced_at_) return true;
  if (need_ == Need::kNever || stored_.expects_snapshot()) return false;
  if (need_ == Need::kIfBeyondRecovery) return now() - stored_at_ > kPatience;
  return (!is_protected() || copies_->have_failed()) &&
         (schedule_.are_in_vain() || now() - protected_at_ > kPatience);
}

std::uint64_t Protection::bytes() const {
  if (reported_bytes_ > 0 || stored_.image() == nullptr) return reported_bytes_;
  return stored_.image()->whole_bytes;
}

SnapshotSchedule::Lack Protection::lack() const {
  using Lack = SnapshotSchedule::Lack;
  if (stored_.image() == nullptr) return Lack::kImage;
  const Doubt doubt = stored_.head().doubt;
  if (doubt == Doubt::kNone) return Lack::kNone;
  if (stored_.head().is_lasting != 0 && doubt != Doubt::kThreads) return Lack::kLasting;
  const bool is_event =
      doubt == Doubt::kSignal || doubt == Doubt::kInterruptedCall || doubt == Doubt::kRandomBytes;
  return is_event ? Lack::kEvent : Lack::kRecurring;
}

// The turn is kept for a while, so that all snapshots together leave most of home's link and CPU to
// others.
void Protection::note_snapshot(const StoredProcess::Snapshot& snapshot) {
  const auto duration = now() - ordered_at_;
  const std::chrono::nanoseconds own_cpu(now_ns(CLOCK_PROCESS_CPUTIME_ID) - own_cpu_at_order_ns_);
  turn_ends_ = now() + std::max(kRestPerTransfer * duration, kRestPerCpuTime * own_cpu);
  schedule_.note_ended({bytes(), snapshot.pause, duration, snapshot.is_stored, snapshot.bytes},
                       now());
  if (const auto since = std::exchange(writes_held_since_, std::nullopt))
    schedule_.note_held_write(now() - *since, now());
  link_.trace().note("snapshot {} after {} bytes and {} ms, with a pause of {} us",
                     snapshot.is_stored ? "stored" : "failed", snapshot.bytes,
                     duration / std::chrono::milliseconds(1), snapshot.pause.count());
  has_last_snapshot_ = snapshot.is_stored;
  if (!snapshot.is_stored) return;
  ++snapshots_;
  note_new_image();
}

void Protection::note_new_image() {
  cpu_of_image_ = cpu_away_;
  image_began_ = ordered_at_;
  image_taken_ = now();
  effects_->note_new_image();
  directory_.expect_image_of(0);
  pins_.forget_older();
  ::malloc_trim(0);  // The buffers of the old image and journal are free now.
}

void Protection::renew_pins() {
  const std::uint64_t mark = directory_.sweep_mark();
  if (mark == sweep_mark_ && now() - pins_renewed_ < PinnedContents::kRenewalPeriod) return;
  sweep_mark_ = mark;
  pins_renewed_ = now();
  if (const Status renewed = pins_.renew(); !renewed) stored_.drop(renewed.error().message());
}

bool Protection::take_turn() {
  constexpr std::chrono::milliseconds kBrief{500};
  if (now() < next_try_) return false;
  next_try_ = now() + kBetweenTriesForTurn;
  turn_ = directory_.take_turn(schedule_.expected_cost(bytes()) > kBrief);
  return static_cast<bool>(turn_);
}

void Protection::order_snapshot() {
  constexpr std::uint64_t kMostGrowth = 4;
  // Should it never end.
  turn_ends_ = now() + kLease + kRestPerTransfer * schedule_.expected_cost(bytes());
  pins_.allow_more_copies();
  const StoredImage* const last = has_last_snapshot_ ? stored_.image() : nullptr;
  const bool may_add = last != nullptr && last->frames->size() < kMostGrowth * last->whole_bytes;
  ordered_at_ = now();
  own_cpu_at_order_ns_ = now_ns(CLOCK_PROCESS_CPUTIME_ID);
  stored_.expect_snapshot();
  // To track a page costs far less than to send it. A link that has failed does so again.
  static_cast<void>(
      link_.send(FrameType::kTakeSnapshot, encode_record(SnapshotOrder{may_add ? 1U : 0U, 1U})));
}

}  // namespace drover

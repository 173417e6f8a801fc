#include "migrate/deputy/protection/stored_process.h"

#include <algorithm>

#include "migrate/image/image_receiver.h"

namespace drover {
namespace {

/// What it has read is in no journal.
constexpr const char* kAccessedByOthers =
    "another process has accessed its memory since its last snapshot";

bool is_of_image(std::uint16_t frame_type) { return ImageReceiver::takes({frame_type, {}}); }

Result<Spool> end_of_spool(const SpoolDirectory& directory, const Spool& spool,
                           std::uint64_t from) {
  if (from < spool.begin() || from > spool.end()) return malformed("snapshot: invalid position");
  Spool rest(directory, from);
  while (rest.end() < spool.end()) {
    DROVER_TRY(const Bytes part,
               spool.read(rest.end(), std::min<std::uint64_t>(StoredAsked::kMostBytes,
                                                              spool.end() - rest.end())));
    DROVER_CHECK(rest.add(part));
  }
  return rest;
}

}  // namespace

StoredProcess::StoredProcess(const SpoolDirectory& directory)
    : directory_(directory), next_({std::make_shared<Spool>(directory), {{0, 0}}}) {}

void StoredProcess::drop(const std::string& why) {
  why_none_ = why;
  image_.reset();
  next_.reset();
  journal_ = Spool(directory_);
  sent_ = Spool(directory_);
}

void StoredProcess::begin_anew(StoredProcess& relayed) {
  drop("it has had no snapshot since it moved");
  forget_snapshot();
  position_ = 0;
  is_in_bundle_ = false;
  image_ = std::exchange(relayed.image_, {});
  std::swap(journal_, relayed.journal_);
  std::swap(packed_, relayed.packed_);
  head_ = {};
}

Status StoredProcess::replace_image(StoredProcess& rerun, std::uint64_t position) {
  DROVER_TRY(sent_, end_of_spool(directory_, sent_, position));
  forget_snapshot();
  image_ = std::exchange(rerun.image_, {});
  std::swap(journal_, rerun.journal_);
  head_ = {position, head_.map_base};
  return {};
}

void StoredProcess::expect_snapshot() {
  snapshot_ = Stage::kOrdered;
  snapshot_bytes_ = 0;
  next_ = {std::make_shared<Spool>(directory_)};
  if (!image_) sent_ = Spool(directory_, position_);
}

void StoredProcess::forget_snapshot() {
  if (std::exchange(snapshot_, Stage::kNone) != Stage::kNone) ended_ = Snapshot();
  next_.reset();
}

Status StoredProcess::check_intact() const {
  if (image_) DROVER_CHECK(image_->frames->check_intact());
  if (image_ && image_->base) DROVER_CHECK(image_->base->check_intact());
  DROVER_CHECK(journal_.check_intact());
  return sent_.check_intact();
}

Status StoredProcess::check_whole() const {
  if (!image_) return refusal(why_none_);
  return is_in_bundle_ ? refusal("the end of its journal is missing") : Status{};
}

bool StoredProcess::use_copy(ByteView description, pid_t parent) {
  if (!next_) return true;
  next_->base = std::make_shared<SpooledBase>(directory_, parent);
  return next_->base->open(description).ok();
}

void StoredProcess::add_from_base(ForeignAddress at, ByteView pages) {
  if (!next_) return;
  SpooledBase& base = *next_->base;
  const ForeignRange range{at, at + pages.size()};
  if (const Status added = base.can_add(range) ? base.add(at, pages) : Status{}; !added)
    return drop_next(added.error());
  if (base.has(range))
    add_to_next(type(FrameType::kFromBase), encode_record(range), {});
  else
    add_to_next(type(FrameType::kPages), encode_record(PagesHead{at.value()}), pages);
}

Bytes StoredProcess::finish_copy() {
  if (!next_) return {};
  Result<Bytes> description = next_->base->share();
  return description ? *std::move(description) : Bytes();
}

FrameTap::Sending StoredProcess::on_send(std::uint16_t frame_type, ByteView head, ByteView body) {
  if (frame_type == type(FrameType::kMemoryWritten)) drop(kAccessedByOthers);
  if (is_kept_by_home(frame_type)) {
    position_ += kFrameHeaderSize + head.size() + body.size();
    const Status kept = image_ || next_ ? sent_.add_frame(frame_type, head, body) : Status{};
    if (!kept) drop(kept.error().message());
  }
  if (!is_served_) keep_leaving(frame_type, head, body);
  return is_served_ && image_ ? Sending::kBestEffort : Sending::kAsUsual;
}

void StoredProcess::on_receive(Frame& frame) {
  const auto kind = static_cast<FrameType>(frame.type);
  if (kind == FrameType::kJournal) {
    if (const Status taken = take_journal(frame.payload); !taken) drop(taken.error().message());
  } else if (kind == FrameType::kSnapshotBegin && snapshot_ == Stage::kOrdered) {
    begin_snapshot(frame.payload);
  } else if (is_of_image(frame.type) && snapshot_ == Stage::kArriving) {
    snapshot_bytes_ += frame.payload.size();
    add_to_next(frame.type, frame.payload, {});
  } else if (kind == FrameType::kSnapshotEnd && expects_snapshot()) {
    snapshot_ = Stage::kNone;
    ended_ = Snapshot{.bytes = snapshot_bytes_ + frame.payload.size()};
    if (const Status stored = end_snapshot(frame.payload); !stored) drop_next(stored.error());
    next_.reset();
  } else {
    if (kind == FrameType::kMemory) drop(kAccessedByOthers);
    is_in_bundle_ = is_in_bundle_ || begins_bundle(frame.type);
    return;
  }
  frame = {type(FrameType::kJournal), {}};
}

void StoredProcess::keep_leaving(std::uint16_t frame_type, ByteView head, ByteView body) {
  if (frame_type == type(FrameType::kIdentity)) identity_.assign(head.begin(), head.end());
  if (is_of_image(frame_type)) add_to_next(frame_type, head, body);
  if (frame_type != type(FrameType::kImageEnd) || !next_) return;
  image_ = std::exchange(next_, {});
  image_->whole_bytes = image_->frames->size();
}

void StoredProcess::add_to_next(std::uint16_t frame_type, ByteView head, ByteView body) {
  if (!next_) return;
  Spool& frames = *next_->frames;
  if (frame_type == type(FrameType::kLayout) && !next_->rest) next_->rest = {frames.end(), 0};
  if (const Status added = frames.add_frame(frame_type, head, body); !added)
    return drop_next(added.error());
  (next_->rest ? *next_->rest : next_->rounds.back()).end = frames.end();
}

Status StoredProcess::take_journal(ByteView payload) {
  is_in_bundle_ = false;
  if (!image_) return {};
  WireReader reader(payload);
  DROVER_TRY(JournalHead head, JournalHead::decode(reader));
  if (head.position < head_.position || head.position > position_)
    return malformed("journal: invalid position");
  if (head_.doubt != Doubt::kNone) head.doubt = head_.doubt;
  head_ = head;
  ByteView entries = reader.raw(reader.remaining());
  Bytes unpacked;
  if (head.is_packed != 0) {
    DROVER_TRY(unpacked, packed_.unpack(entries));
    entries = unpacked;
  }
  packed_.note(entries);
  return journal_.add(entries);
}

void StoredProcess::begin_snapshot(ByteView payload) {
  snapshot_ = Stage::kArriving;
  const auto begin = decode_record<SnapshotBegin>(payload, "snapshot");
  if (!begin || (begin->adds != 0 && !image_)) next_.reset();
  if (!next_) return;
  if (begin->adds != 0)
    next_ = {.frames = image_->frames,
             .rounds = image_->rounds,
             .whole_bytes = image_->whole_bytes,
             .base = image_->base};
  next_->rounds.push_back({next_->frames->end(), next_->frames->end()});
}

// The image is replaced only together with its journal.
Status StoredProcess::end_snapshot(ByteView payload) {
  if (payload.empty()) return {};
  DROVER_TRY(const SnapshotEnd end, SnapshotEnd::decode(payload));
  ended_->pause = std::chrono::microseconds(end.pause_us);
  if (!next_) return {};
  if (!next_->rest || end.contents.empty()) return malformed("snapshot: incomplete image");
  DROVER_CHECK(next_->frames->check_intact());
  DROVER_TRY(Spool sent, end_of_spool(directory_, sent_, end.head.position));
  Spool journal(directory_);
  DROVER_CHECK(journal.add(end.entries));

  image_ = std::exchange(next_, {});
  image_->contents.assign(end.contents.begin(), end.contents.end());
  if (image_->whole_bytes == 0) image_->whole_bytes = image_->frames->size();
  journal_ = std::move(journal);
  sent_ = std::move(sent);
  head_ = end.head;
  ended_->is_stored = true;
  return {};
}

void StoredProcess::drop_next(const Error& why) {
  next_.reset();
  if (!image_) drop(why.message());
}

}  // namespace drover

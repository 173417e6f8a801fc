#include "migrate/deputy/recovery/replay_target.h"

#include <algorithm>
#include <ranges>

#include "remote-syscall/ahead/messages.h"

namespace drover {
namespace {

std::uint32_t whole_seconds(std::chrono::nanoseconds time) {
  return static_cast<std::uint32_t>(std::chrono::ceil<std::chrono::seconds>(time).count());
}

std::size_t size_within(std::uint64_t end, std::uint64_t offset, std::size_t most) {
  return std::min(most, end - std::min(end, offset));
}

/// The kPages for which a stored kFromBase stands. The new node may lack the base.
Result<Frame> pages_from(const SpooledBase& base, const Frame& reference) {
  DROVER_TRY(const auto range, decode_record<ForeignRange>(reference.payload, "stored pages"));
  DROVER_TRY(const Bytes pages, base.read(range));
  WireWriter out;
  out.record(PagesHead{range.start.value()});
  out.raw(pages);
  return Frame{type(FrameType::kPages), out.take()};
}

}  // namespace

Status ReplayTarget::send_image(std::chrono::nanoseconds silence, const SignOfLife& meanwhile) {
  DROVER_CHECK(link_.trace().step("deputy.recovery.connected"));
  // Heartbeats tell the CPU time, so that of the last second is missing, on each of its CPUs.
  const auto unknown = std::chrono::seconds(process_.threads.size());
  const ProtectOrder order{
      rerun_ ? ProtectOrder::kRerun : ProtectOrder::kReplay,
      {},
      stored_.head().map_base,
      stored_.head().position,
      stored_.journal().size(),
      whole_seconds(protection_.work() + unknown),
      whole_seconds(std::max(protection_.age() - silence, {}) + kHeartbeatPeriod)};
  DROVER_CHECK(link_.send(FrameType::kProtect, encode_record(order)));
  DROVER_CHECK(link_.send(FrameType::kIdentity, stored_.identity()));
  DROVER_CHECK(send_contents(meanwhile));
  for (const StoredImage::Extent& rounds : stored_.image()->rounds)
    DROVER_CHECK(send_frames(rounds, meanwhile));
  DROVER_CHECK(send_frames(*stored_.image()->rest, meanwhile));
  DROVER_CHECK(link_.send(FrameType::kImageEnd));
  if (rerun_) link_.channel().set_tap(&rerun_->outcome());
  link_.note_heard();
  time_limit_ = order.longest_replay();
  return link_.trace().step("deputy.recovery.image-sent");
}

Result<bool> ReplayTarget::serve() {
  constexpr int kMostInATurn = 16;
  for (int i = 0; i < kMostInATurn; ++i) {
    DROVER_TRY(const std::optional<Frame> frame, link_.receive());
    if (!frame) break;
    if (frame->type == type(FrameType::kHeartbeat)) continue;
    if (rerun_ && frame->type == type(FrameType::kJournal)) continue;  // a part of its image
    const bool is_access = frame->type == type(FrameType::kTryAccess);
    if (rerun_ && (is_access || frame->type == type(FrameType::kTryCall))) {
      DROVER_TRY(const Bytes answer,
                 is_access ? rerun_->try_access(frame->payload) : rerun_->try_call(frame->payload));
      DROVER_CHECK(link_.send(FrameType::kStored, answer));
      continue;
    }
    if (frame->type == type(rerun_ ? FrameType::kRerunEnd : FrameType::kReady)) {
      if (rerun_) {
        DROVER_TRY(rerun_end_, RerunEnd::decode(frame->payload));
        DROVER_CHECK(rerun_->check(rerun_end_));
      }
      DROVER_CHECK(link_.trace().step("deputy.recovery.ready"));
      return true;
    }
    if (frame->type == type(FrameType::kFailed)) return failure_of(*frame);
    if (frame->type != type(FrameType::kAskStored))
      return malformed("unexpected request from the guest supervisor");
    DROVER_TRY(const StoredAsked asked, StoredAsked::decode(frame->payload));
    const Result<Bytes> bytes = read_stored(asked);
    DROVER_CHECK(link_.send(FrameType::kStored, bytes ? ByteView(*bytes) : ByteView()));
  }
  DROVER_CHECK(link_.check_silence(kHandshakePatience));
  return false;
}

Status ReplayTarget::commit(bool stopped) {
  const auto say = [this](FrameType kind, ByteView payload = {}) {
    static_cast<void>(link_.send(kind, payload));
  };
  static_cast<void>(link_.begin_service());
  if (stopped) say(FrameType::kStop);
  say(FrameType::kCommit, encode_record(Commit{static_cast<std::uint32_t>(link_.lease().count())}));
  say(FrameType::kHeartbeat);
  for (std::uint64_t position = stored_.head().position; position < stored_.sent().end();) {
    DROVER_TRY(Frame frame, stored_.sent().read_frame(position));
    if (!is_kept_by_home(frame.type)) return malformed("journal: invalid position");
    // It counts for the position, but this supervisor has not asked for it: no stream has number 0.
    static_assert(offsetof(ReadHead, stream) == 0);
    if (frame.type == type(FrameType::kRead))
      std::fill_n(frame.payload.begin(), std::min(frame.payload.size(), sizeof(ReadHead::stream)),
                  std::byte{0});
    say(static_cast<FrameType>(frame.type), frame.payload);
  }
  // Some may hold their threads for a move that the loss has ended.
  say(FrameType::kImageRefused);
  return {};
}

// One that cannot be had is sent as zeros, and is missed only if the image maps it.
Status ReplayTarget::send_contents(const SignOfLife& meanwhile) {
  ContentOffer offer{0, process_.contents.all()};
  if (!stored_.image()->contents.empty()) {
    DROVER_TRY(offer, ContentOffer::decode(stored_.image()->contents));
  }
  const auto read = [&](std::uint32_t index, std::uint64_t offset, std::span<std::byte> into) {
    std::ranges::fill(into, std::byte{0});
    if (const auto bytes = read_content(offer.contents.at(index).key, offset, into.size()))
      std::ranges::copy(*bytes, into.begin());
    return Status{};
  };
  ImageSender sender(link_.channel(), ImageSender::Channel::kOfTheImage, meanwhile);
  DROVER_CHECK(sender.offer_contents(0, offer.contents, read));
  return sender.send_contents();
}

Status ReplayTarget::send_frames(const StoredImage::Extent& extent, const SignOfLife& meanwhile) {
  for (std::uint64_t offset = extent.begin; offset < extent.end;) {
    DROVER_TRY(Frame frame, stored_.image()->frames->read_frame(offset));
    if (frame.type == type(FrameType::kFromBase)) {
      DROVER_TRY(frame, pages_from(*stored_.image()->base, frame));
    }
    if (const Status sent = link_.channel().send_soon(frame.type, frame.payload); !sent)
      return link_.unread_failure([](const Frame&) {}).value_or(sent.error());
    DROVER_CHECK(meanwhile());
  }
  return {};
}

Result<Bytes> ReplayTarget::read_stored(const StoredAsked& asked) {
  if (asked.what == StoredAsked::kContent)
    return read_content(asked.content, asked.offset, asked.size);
  if (asked.what == StoredAsked::kFacts) {
    const ByteView all = rerun_ ? rerun_->facts() : ByteView();
    return std::ranges::to<Bytes>(all.subspan(std::min(asked.offset, all.size()),
                                              size_within(all.size(), asked.offset, asked.size)));
  }
  const Spool& spool = asked.what == StoredAsked::kJournal ? stored_.journal() : stored_.sent();
  return spool.read(asked.offset, size_within(spool.end(), asked.offset, asked.size));
}

// A mapped file without a copy may have changed; the supervisor checks what it maps. But it does
// not check what the program has read, which has been pinned, so a mapping never stands in for a
// pin.
Result<Bytes> ReplayTarget::read_content(const Sha256Digest& digest, std::uint64_t offset,
                                         std::size_t most) {
  if (protection_.copies().has(digest)) return protection_.copies().read(digest, offset, most);
  if (protection_.pins().has(digest)) {
    DROVER_TRY(const ByteView all, protection_.pins().read(digest));
    const ByteView part =
        all.subspan(std::min(offset, all.size()), size_within(all.size(), offset, most));
    return Bytes(part.begin(), part.end());
  }
  Bytes bytes;
  if (const auto index = process_.contents.index_of(digest)) {
    bytes.resize(size_within(process_.contents.all()[*index].size, offset, most));
    if (!bytes.empty())
      DROVER_CHECK(process_.contents.read_hollow(process_.memory, *index, offset, bytes));
  } else if (const auto place = process_.held.place_of(digest)) {
    bytes.resize(size_within(place->size(), offset, most));
    DROVER_CHECK(process_.memory.read(place->start + offset, bytes));
  }
  // P may have executed a program that is not its user's to read.
  if (process_.memory.replaced()) return process_gone("the process has exited");
  return bytes;
}

}  // namespace drover

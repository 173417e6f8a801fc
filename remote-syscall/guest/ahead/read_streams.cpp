#include "remote-syscall/guest/ahead/read_streams.h"

#include <algorithm>
#include <utility>

#include "remote-syscall/body_messages.h"
#include "remote-syscall/guest/body/body_journal.h"

namespace drover {
namespace {

/// A larger read is worth its round trip.
constexpr std::uint64_t kMostStreamedRead = 1 << 20;
constexpr std::size_t kLeastWindow = 32 << 10;
constexpr std::size_t kMostWindow = 4 << 20;
constexpr std::size_t kPieceBytes = 256 << 10;
constexpr std::size_t kMostStreams = 16;
constexpr std::size_t kMostHabits = 1024;
/// The window is what the program, and the link, get through in a time between these.
constexpr std::chrono::milliseconds kWindowTooSmall{30};
constexpr std::chrono::milliseconds kWindowTooLarge{60};

}  // namespace

Result<std::optional<ReadStreams::Read>> ReadStreams::read(const CallArguments& arguments) {
  const auto found = streams_.find(static_cast<int>(arguments[0]));
  const std::uint64_t count = arguments[2];
  if (found == streams_.end() || count > kMostStreamedRead || !is_fresh(found->second))
    return std::optional<Read>();
  Stream& stream = found->second;
  const std::optional<Read> made = copy_out(stream, ForeignAddress(arguments[1]), count);
  if (!made) return made;
  ++stream.reads;
  if (made->size > 0) stream.progressed = Clock::now();
  stream.bytes_read += static_cast<std::size_t>(made->size);
  stream.position += made->size;
  drop_used(stream, habits_[found->first]);
  DROVER_CHECK(top_up(found->first, stream, count));
  return made;
}

bool ReadStreams::is_fresh(const Stream& stream) {
  const auto now = Clock::now();
  return stream.pieces_here == 0 || (now - stream.progressed < kAnswerLifetime &&
                                     now - stream.pieces.front().taken < kMostAnswerAge);
}

// A read of a regular file is short only at its end.
std::optional<ReadStreams::Read> ReadStreams::copy_out(Stream& stream, ForeignAddress to,
                                                       std::uint64_t count) const {
  std::vector<ByteView> parts;
  std::uint64_t size = 0;
  bool is_whole = false;
  for (std::size_t i = 0; i < stream.pieces_here && !is_whole; ++i) {
    const Piece& piece = stream.pieces[i];
    const ByteView rest = ByteView(piece.data).subspan(i == 0 ? stream.position - piece.offset : 0);
    parts.push_back(rest.first(std::min(rest.size(), count - size)));
    size += parts.back().size();
    is_whole = size == count || (piece.data.size() < piece.size && piece.asked > ends_doubted_);
  }
  if (!is_whole) return std::nullopt;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    const ByteView part = parts[i];
    const Piece& piece = stream.pieces[i];
    const OutputOrigin origin{
        OutputOrigin::kSentFrames,
        piece.kept_at + static_cast<std::uint64_t>(part.data() - piece.data.data())};
    if (!part.empty() && !write_output(body_, to, part, origin)) return std::nullopt;
    to = to + part.size();
  }
  Read made{static_cast<std::int64_t>(size), false};
  for (std::size_t i = 0; i < parts.size(); ++i)
    made.is_news = std::exchange(stream.pieces[i].is_news, false) || made.is_news;
  return made;
}

void ReadStreams::drop_used(Stream& stream, Habit& habit) {
  while (stream.pieces_here > 0) {
    Piece& piece = stream.pieces.front();
    if (stream.position < piece.offset + static_cast<std::int64_t>(piece.size)) return;
    const auto age = Clock::now() - piece.taken;
    if (age < kWindowTooSmall) habit.window = std::min(habit.window + piece.size, kMostWindow);
    if (age > kWindowTooLarge) habit.window -= std::min(habit.window, piece.size / 2);
    stream.spare_buffers.push_back(std::move(piece.data));
    stream.pieces.pop_front();
    --stream.pieces_here;
  }
}

// When half of the window has been read.
Status ReadStreams::top_up(int fd, Stream& stream, std::uint64_t count) {
  if (stream.has_end || !stream.inode) return {};
  const auto window = static_cast<std::int64_t>(
      std::max({habits_[fd].window, kLeastWindow, static_cast<std::size_t>(2 * count)}));
  std::int64_t asked_until = stream.position;
  if (!stream.pieces.empty())
    asked_until =
        stream.pieces.back().offset + static_cast<std::int64_t>(stream.pieces.back().size);
  if (asked_until - stream.position > window / 2) return {};
  while (asked_until < stream.position + window) {
    const auto size = std::min<std::int64_t>(kPieceBytes, stream.position + window - asked_until);
    DROVER_CHECK(ask_piece(fd, stream, asked_until, static_cast<std::size_t>(size)));
    asked_until += size;
  }
  return {};
}

Status ReadStreams::ask_piece(int fd, Stream& stream, std::int64_t offset, std::size_t size) {
  stream.pieces.push_back({offset, size, Clock::now()});
  const ReadAsked asked{stream.id, offset, fd, static_cast<std::uint32_t>(size)};
  return channel_.send(type(FrameType::kAskRead), encode_record(asked));
}

bool ReadStreams::wants(const CallArguments& arguments) {
  const int fd = static_cast<int>(arguments[0]);
  if (fd < 0 || arguments[2] == 0 || arguments[2] > kMostStreamedRead) return false;
  if (streams_.contains(fd)) return true;
  if (habits_.size() >= kMostHabits) habits_.clear();
  Habit& habit = habits_[fd];
  return ++habit.reads_in_a_row > habit.reads_before_asking && streams_.size() < kMostStreams;
}

Status ReadStreams::ask(const CallArguments& arguments) {
  const int fd = static_cast<int>(arguments[0]);
  const auto found = streams_.find(fd);
  if (found != streams_.end()) {
    Stream& stream = found->second;
    if (is_fresh(stream) && !stream.has_end) return top_up(fd, stream, arguments[2]);
    end(fd);
  }
  Stream& stream = streams_[fd];
  stream.id = ++next_id_;
  return ask_piece(fd, stream, ReadAsked::kAtPosition,
                   std::max<std::size_t>(kLeastWindow, 2 * arguments[2]));
}

void ReadStreams::note_call(const HeldCall& call) {
  if (call.handler() == HomeHandler::kReadFile) return;
  if (call.has(CallFlag::kChangesFirstFd)) habits_.erase(static_cast<int>(call.arguments[0]));
  if (call.has(CallFlag::kChangesSecondFd)) habits_.erase(static_cast<int>(call.arguments[1]));
  for (auto& [fd, habit] : habits_) habit.reads_in_a_row = 0;
}

// Once one is of no use, so are those behind it; the stream ends when the program gets there.
Status ReadStreams::on_piece(ByteView payload, const WasWritten& was_written) {
  WireReader reader(payload);
  DROVER_TRY(const ReadHead head, ReadHead::decode(reader));
  const auto found = std::ranges::find(streams_, head.stream, [](auto& s) { return s.second.id; });
  if (found == streams_.end() || found->second.pieces_here == found->second.pieces.size())
    return {};
  Stream& stream = found->second;
  Piece& piece = stream.pieces[stream.pieces_here];
  const ByteView data = reader.raw(reader.remaining());
  if (head.is_refused == 0 && !was_written(head.inode, piece.asked)) {
    if (!stream.inode) stream.position = stream.told_position = piece.offset = head.offset;
    if (head.offset != piece.offset || data.size() > piece.size)
      return malformed("read-ahead: data that was not requested");
    stream.inode = head.inode;
    if (!stream.spare_buffers.empty()) {
      piece.data = std::move(stream.spare_buffers.back());
      stream.spare_buffers.pop_back();
    }
    piece.data.assign(data.begin(), data.end());
    if (body_.journal != nullptr) piece.kept_at = body_.journal->position() - data.size();
    piece.taken = clock_.earliest(head.taken_ns, piece.asked, Clock::now());
    piece.is_news = head.is_news != 0;
    stream.progressed = Clock::now();
    ++stream.pieces_here;
    if (data.size() == piece.size) return {};
  }
  stream.has_end = true;
  stream.pieces.resize(stream.pieces_here);
  return {};
}

bool ReadStreams::has_inode(std::uint64_t inode) const {
  return std::ranges::any_of(streams_, [&](const auto& s) { return s.second.inode == inode; });
}

bool ReadStreams::is_ahead(std::optional<int> spared) const {
  return std::ranges::any_of(streams_, [&](const auto& s) {
    return s.first != spared && s.second.position != s.second.told_position;
  });
}

void ReadStreams::tell(std::vector<FileStep>& steps) {
  for (auto& [fd, stream] : streams_) {
    if (std::exchange(stream.told_position, stream.position) != stream.position)
      steps.push_back({.fd = fd, .kind = FileStep::kSeek, .position = stream.position});
  }
}

void ReadStreams::clear(std::optional<int> spared) {
  for (auto next = streams_.begin(); next != streams_.end();) {
    const int fd = next++->first;
    if (fd != spared) end(fd);
  }
}

// After one that has cost more than it has saved, as of a pipe, the next is tried much later.
void ReadStreams::end(int fd) {
  constexpr std::size_t kBackoff = 8, kMostReadsBeforeAsking = 4096;
  constexpr std::size_t kBytesWorthRoundTrip = 64 << 10;
  Habit& habit = habits_[fd];
  const Stream stream = std::move(streams_.extract(fd).mapped());
  habit.window = std::min(habit.window, stream.bytes_read / 4);
  std::size_t wasted = 0;
  for (const Piece& piece : stream.pieces)
    wasted += stream.has_end ? piece.data.size() : piece.size;
  if (stream.reads > 1 + wasted / kBytesWorthRoundTrip) {
    habit.reads_before_asking = 0;
    return;
  }
  habit.reads_in_a_row = 0;
  habit.reads_before_asking =
      std::clamp(habit.reads_before_asking * kBackoff, std::size_t{2}, kMostReadsBeforeAsking);
}

}  // namespace drover

#include "migrate/guest/journal/stored_journal.h"

#include <algorithm>

#include "migrate/lease.h"

namespace drover {

Status StoredJournal::fill() {
  constexpr std::size_t kEntriesAhead = 4096, kMostDataBytes = 8 * JournalEntry::kMostBytes;
  while (fetched_ < size_ && entries_.size() < kEntriesAhead && data_bytes_ < kMostDataBytes) {
    DROVER_CHECK(fetch_entries([this](JournalEntry entry) {
      add(std::move(entry));
      return Status{};
    }));
    settle_last_polls();
  }
  return {};
}

Status StoredJournal::read_all(const std::function<Status(JournalEntry)>& use) {
  while (fetched_ < size_) {
    DROVER_CHECK(fetch_entries([&](JournalEntry entry) {
      if (!entry.is_counter_sample() && keep_instruction(entry) && has_marks_)
        instruction_times_[static_cast<std::uint64_t>(entry.value)] = last_mark_ns_;
      return use(std::move(entry));
    }));
  }
  return {};
}

Status StoredJournal::fetch_entries(const std::function<Status(JournalEntry)>& use) {
  DROVER_TRY(const Bytes more, fetch({StoredAsked::kJournal, StoredAsked::kMostBytes, fetched_}));
  fetched_ += more.size();
  incomplete_.insert(incomplete_.end(), more.begin(), more.end());
  ByteView rest = incomplete_;
  for (;;) {
    DROVER_TRY(auto entry, JournalEntry::take(rest));
    if (!entry) break;
    note_time(*entry);
    DROVER_CHECK(use(*std::move(entry)));
  }
  incomplete_.erase(incomplete_.begin(), incomplete_.end() - std::ssize(rest));
  if (fetched_ >= size_ && !incomplete_.empty())
    return malformed("journal: it ends within an entry");
  return {};
}

void StoredJournal::note_time(const JournalEntry& entry) {
  if (entry.kind == JournalEntry::Kind::kTime) {
    last_mark_ns_ = entry.value;
    has_marks_ = true;
  }
  if (!entry.is_counter_sample()) return;
  is_counter_recorded_ = entry.key == JournalEntry::kOfRecordedCounter;
  counter_.add(last_mark_ns_, static_cast<std::uint64_t>(entry.value));
}

bool StoredJournal::keep_instruction(const JournalEntry& entry) {
  constexpr std::size_t kMostInstructions = 1 << 20;
  if (entry.kind != JournalEntry::Kind::kInstruction || instructions_.size() == kMostInstructions)
    return false;
  instructions_.push_back({entry.kind, 0, entry.key, entry.value});
  return true;
}

void StoredJournal::add(JournalEntry entry) {
  using Kind = JournalEntry::Kind;
  constexpr std::size_t kMostThreads = 4096;
  if (entry.kind == Kind::kOwnSignal || entry.kind == Kind::kDescription ||
      entry.is_counter_sample())
    return;
  // A poll that home has answered follows the frame of its reply. One that the node has answered
  // follows another poll.
  if (entry.kind == Kind::kFrame) has_had_frame_.insert(entry.tid);
  if (entry.kind == Kind::kPoll && (has_had_frame_.erase(entry.tid) > 0 || entry.value != 0) &&
      !remove_poll_call(entry.tid))
    return;
  if (entry.kind == Kind::kBriefMask && in_brief_mask_.size() < kMostThreads)
    in_brief_mask_.insert(entry.tid);
  // Only a signal's has a value.
  if (entry.kind == Kind::kFrame && in_brief_mask_.erase(entry.tid) > 0 && entry.value == 0 &&
      remove_brief_mask(entry.tid))
    return;
  count(entries_.emplace_back(std::move(entry)));
}

/// The latest first, without readings; none if there are fewer.
std::vector<StoredJournal::Position> StoredJournal::last_of_thread(std::int32_t tid,
                                                                   std::size_t count) {
  std::vector<Position> found;
  for (auto at = entries_.end(); at != entries_.begin();) {
    --at;
    if (at->tid == tid && !at->is_reading() && at->kind != JournalEntry::Kind::kCpuAccount)
      found.push_back(at);
    if (found.size() == count) return found;
  }
  return {};
}

// To erase one invalidates the others.
void StoredJournal::erase(const std::vector<Position>& last_first) {
  std::vector<std::ptrdiff_t> indices;
  for (const Position& at : last_first) {
    discount(*at);
    indices.push_back(at - entries_.begin());
  }
  for (const std::ptrdiff_t index : indices) entries_.erase(entries_.begin() + index);
}

// One that a signal has met, or that has been repeated already, stays an ordinary call.
bool StoredJournal::remove_poll_call(std::int32_t tid) {
  const auto last = last_of_thread(tid, 2);
  if (last.empty() || last[0]->kind != JournalEntry::Kind::kFrame ||
      !last[1]->requested<PollCall>())
    return false;
  erase(last);
  return true;
}

// The thread has been in the handler of a signal of the program's own, just when another one had
// something to send. It has made no call there, and P has its mask back.
bool StoredJournal::remove_brief_mask(std::int32_t tid) {
  const auto last = last_of_thread(tid, 3);
  if (last.empty() || last[2]->kind != JournalEntry::Kind::kBriefMask ||
      last[0]->requested<SignalMask>() != last[2]->key)
    return false;
  erase(last);
  return true;
}

// The new body gets these replies after the commit, and ignores them.
void StoredJournal::settle_last_polls() {
  constexpr int kMostFrames = 1024;
  if (fetched_ < size_) return;
  std::map<std::int32_t, std::uint64_t> keys;  // by thread
  for (const JournalEntry& entry : entries_) {
    if (entry.kind == JournalEntry::Kind::kFrame) keys.erase(entry.tid);
    if (const auto poll = entry.requested<PollCall>()) keys[entry.tid] = poll->key();
  }
  for (const auto& [tid, key] : keys) empty_at_end_.insert(key);
  std::uint64_t position = late_position_;
  for (int i = 0; i < kMostFrames && !keys.empty(); ++i) {
    const auto frame = frame_at(position);
    if (!frame) return;  // there is no more
    position += kFrameHeaderSize + frame->payload.size();
    WireReader reader(frame->payload);
    const auto head = OutcomeHead::decode(reader);
    CallReply reply;
    if (frame->type != type(FrameType::kReply) || !head || !reply.decode(reader) ||
        !keys.contains(head->tid))
      continue;
    const auto last = last_of_thread(head->tid, 1);
    if (head->end == CallEnd::kDone && reply.result == 0 &&
        last.at(0)->value == static_cast<std::int64_t>(head->sequence))
      erase(last);
    else
      empty_at_end_.erase(keys[head->tid]);
    keys.erase(head->tid);
  }
}

bool StoredJournal::finds_nothing(std::uint64_t poll_key) const {
  for (const JournalEntry& entry : entries_)
    if (entry.kind == JournalEntry::Kind::kPoll && entry.key == poll_key) return entry.value == 0;
  return empty_at_end_.contains(poll_key);
}

std::optional<std::uint64_t> StoredJournal::take_instruction(ForeignAddress site) {
  const auto is_it = [&](const JournalEntry& entry) {
    return entry.kind == JournalEntry::Kind::kInstruction && entry.key == site.value();
  };
  for (auto* const queue : {&instructions_, &entries_}) {
    const auto found = std::ranges::find_if(*queue, is_it);
    if (found == queue->end()) continue;
    const auto value = static_cast<std::uint64_t>(found->value);
    queue->erase(found);
    return value;
  }
  return std::nullopt;
}

std::optional<std::int64_t> StoredJournal::time_of_instruction(std::uint64_t result) const {
  const auto found = instruction_times_.find(result);
  return found != instruction_times_.end() ? std::optional(found->second) : std::nullopt;
}

JournalEntry StoredJournal::take() {
  JournalEntry entry = std::move(entries_.front());
  entries_.pop_front();
  discount(entry);
  ++taken_;
  clock_.note_taken(entry);
  counter_.forget_before(clock_.now());
  keep_instruction(entry);
  constexpr std::size_t kMostReadings = 4096, kMostReadingBytes = 4096;
  if (readings_.size() == kMostReadings) readings_.clear();
  if (entry.kind == JournalEntry::Kind::kReading && entry.data.size() <= kMostReadingBytes)
    readings_[entry.key] = entry;
  if (entry.kind != JournalEntry::Kind::kCpuAccount) times_.note(entry.tid);
  return entry;
}

void StoredJournal::postpone_marks(std::ptrdiff_t index) {
  const auto is_mark = [](const JournalEntry& entry) {
    return entry.kind == JournalEntry::Kind::kTime;
  };
  const auto end = entries_.begin() + index + 1;
  JournalEntry merged{JournalEntry::Kind::kTime};
  for (auto at = entries_.begin(); at != end; ++at) {
    if (!is_mark(*at)) continue;
    discount(*at);
    merged.key = std::min<std::uint64_t>(merged.key + at->key, INT64_MAX / 4);
    merged.value = at->value;
    if (!at->data.empty()) merged.data = at->data;
  }
  clock_.postpone(merged);
  const auto behind = entries_.erase(std::remove_if(entries_.begin(), end, is_mark), end);
  count(*entries_.insert(behind, std::move(merged)));
}

const JournalEntry* StoredJournal::nearest_reading(std::uint64_t key) const {
  for (const JournalEntry& entry : entries_)
    if (entry.kind == JournalEntry::Kind::kReading && entry.key == key) return &entry;
  const auto last = readings_.find(key);
  return last != readings_.end() ? &last->second : nullptr;
}

const JournalEntry* StoredJournal::next_step(std::int32_t tid, std::size_t skipped) const {
  for (const JournalEntry& entry : entries_)
    if (entry.tid == tid && entry.is_step() && skipped-- == 0) return &entry;
  return nullptr;
}

// After kAnswered the call is answered on the node, or sent again.
Result<bool> StoredJournal::reassign_call(std::int32_t tid) {
  std::vector<JournalEntry*> parts;
  for (JournalEntry& entry : entries_) {
    if (entry.tid != entries_.front().tid || entry.kind == JournalEntry::Kind::kCpuAccount)
      continue;
    parts.push_back(&entry);
    bool has_ended =
        entry.kind == JournalEntry::Kind::kAnswer || entry.kind == JournalEntry::Kind::kPoll;
    if (entry.kind == JournalEntry::Kind::kFrame) {
      DROVER_TRY(const Frame frame, frame_at(entry.key));
      if (frame.type != type(FrameType::kReply)) return false;
      WireReader reader(frame.payload);
      DROVER_TRY(const OutcomeHead head, OutcomeHead::decode(reader));
      has_ended = head.end == CallEnd::kDone;
      if (!has_ended && head.end != CallEnd::kAnswered) return false;
    } else if (!entry.is_step() || entry.key != entries_.front().key) {
      return false;
    }
    if (!has_ended) continue;
    for (JournalEntry* part : parts) part->tid = tid;
    return true;
  }
  return false;
}

void StoredJournal::count(const JournalEntry& entry) {
  steps_ += entry.is_step() ? 1 : 0;
  data_bytes_ += entry.data.size();
}

void StoredJournal::discount(const JournalEntry& entry) {
  steps_ -= entry.is_step() ? 1 : 0;
  data_bytes_ -= entry.data.size();
}

Result<Frame> StoredJournal::frame_at(std::uint64_t position) {
  DROVER_TRY(Frame frame, read_stored_frame(position, [this](std::uint64_t at, std::size_t size) {
               return read({OutputOrigin::kSentFrames, at}, size);
             }));
  if (!is_kept_by_home(frame.type)) return malformed("journal: it refers to no frame");
  return frame;
}

Result<Bytes> StoredJournal::read(OutputOrigin origin, std::size_t size) {
  Bytes all;
  while (all.size() < size) {
    DROVER_TRY(ByteView part, bytes_at(origin));
    part = part.first(std::min(part.size(), size - all.size()));
    all.insert(all.end(), part.begin(), part.end());
    origin.offset += part.size();
  }
  return all;
}

/// One at least. They are valid until the next call.
Result<ByteView> StoredJournal::bytes_at(const OutputOrigin& origin) {
  constexpr std::size_t kMostWindows = 32;
  const auto found = std::ranges::find_if(windows_, [&](const Window& w) {
    return w.origin.kind == origin.kind && w.origin.content == origin.content &&
           origin.offset - w.origin.offset < w.bytes.size();
  });
  if (found != windows_.end()) {
    windows_.splice(windows_.begin(), windows_, found);
  } else {
    const auto what =
        origin.kind == OutputOrigin::kContent ? StoredAsked::kContent : StoredAsked::kSentFrames;
    DROVER_TRY(Bytes bytes, fetch({what, StoredAsked::kMostBytes, origin.offset, origin.content}));
    if (windows_.size() == kMostWindows) windows_.pop_back();
    windows_.push_front({origin, std::move(bytes)});
  }
  return ByteView(windows_.front().bytes).subspan(origin.offset - windows_.front().origin.offset);
}

Result<Bytes> StoredJournal::fetch(const StoredAsked& asked) {
  DROVER_CHECK(home_.send(type(FrameType::kAskStored), encode_record(asked)));
  DROVER_TRY(Frame answer, home_.receive_within(kHandshakePatience));
  if (answer.type != type(FrameType::kStored) || answer.payload.size() > asked.size)
    return malformed("unexpected message from the home node");
  if (answer.payload.empty()) return refusal("data that it had read is no longer available");
  return std::move(answer.payload);
}

}  // namespace drover

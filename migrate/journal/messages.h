// The journal of a protected process, and what is said about it (docs/internals/protection.md).
#pragma once

#include <optional>

#include "common/records.h"
#include "remote-syscall/guest/body/body_journal.h"

namespace drover {

/// Whether home keeps its frames of this type for a replay. Both ends count their bytes, with the
/// headers: that is a *position*.
bool is_kept_by_home(std::uint16_t frame_type);
/// Whether a supervisor's frame of this type is what a thread asks for: a replay has to ask the
/// same.
bool is_request(std::uint16_t frame_type);
/// Whether it can change P, and so has to arrive together with the journal up to it.
bool begins_bundle(std::uint16_t frame_type);

/// The frame that is stored at an offset, with its header.
using ReadStored = std::function<Result<Bytes>(std::uint64_t offset, std::size_t size)>;
Result<Frame> read_stored_frame(std::uint64_t offset, const ReadStored& read);

/// kProtect.
struct ProtectOrder {
  enum Mode : std::uint8_t { kRecord, kReplay, kRerun };

  Mode mode = kRecord;  ///< with which the rest is 0
  std::array<std::uint8_t, 7> reserved{};
  std::uint64_t map_base = 0;  ///< as in JournalHead; 0 if it is not known
  std::uint64_t position = 0;  ///< likewise
  std::uint64_t journal_bytes = 0;
  /// What the lost body has taken since the image: a replay that takes far longer has gone astray.
  std::uint32_t cpu_seconds = 0;
  std::uint32_t seconds = 0;

  std::chrono::seconds most_cpu_time() const {
    return 10 * (std::chrono::seconds(cpu_seconds) + std::chrono::seconds(1));
  }
  /// Its node may be crowded.
  std::chrono::seconds longest_replay() const {
    return std::min<std::chrono::seconds>(10 * (most_cpu_time() + std::chrono::seconds(seconds)),
                                          std::chrono::weeks(1));
  }
};

/// kJournal; entries follow.
struct JournalHead {
  std::uint64_t position = 0;       ///< up to which the supervisor has taken home's frames
  std::uint64_t map_base = 0;       ///< below which the body's kernel places new mappings
  Doubt doubt = Doubt::kNone;       ///< the first since the last snapshot
  std::uint8_t is_lasting = 0;      ///< a snapshot would clear the doubt only until the next step
  std::uint8_t is_packed = 0;       ///< the entries of this frame are (packed_entries.h)
  std::uint8_t lacks_readings = 0;  ///< of clocks: the next step will bring a doubt
  std::uint8_t zero = 0;

  static Result<JournalHead> decode(WireReader& reader);
};

struct JournalEntry {
  /// Of `data`. The largest is the output of a read(2) that is answered on the node.
  static constexpr std::size_t kMostBytes = 2 << 20;

  enum class Kind : std::uint8_t {
    /// Was sent home; key: its digest; value: the number of a kCall, or a digest of only the inputs
    /// of an AccessRun, or the signals that the program blocks by a kMask, or 0; data: the mask of
    /// a kMask, a PollCall or a SleepCall.
    kRequest,
    /// One of home's was handled; key: its position; value: of a signal, nanoseconds since the
    /// thread's last entry.
    kFrame,
    kAnswer,          ///< on the node; key: the call's digest; value: its result; data: Outputs
    kClock,           ///< key: site_of_reading(); value: nanoseconds; data: the clock's number
    kReading,         ///< as kAnswer, wherever it was answered; key: key_of_reading()
    kClocksUnhooked,  ///< readings are not recorded from here on
    kCpuTimeReply,    ///< data: BodyJournal::settle_cpu_time()
    kCpuAccount,      ///< data: no less than the program has been told of; tid 0: of the process
    kMappedAgain,     ///< BodyJournal::maps_again(); key: the call's digest
    kUnmapped,        ///< data: the payload of a kUnmapped
    kRun,             ///< BodyJournal::note_run()
    kCounters,        ///< after a snapshot; data: ThreadCounters
    kOwnSignal,       ///< a thread has signaled another on the node; a replay does so when it likes
    kDeclaredAnew,    ///< after a hop: BodySupervisor::declare_anew()
    kDescription,     ///< key: the digest of requests that follow; data: their CallDescription
    /// A *mark*; value: CLOCK_MONOTONIC; key: CPU time since the last one; data: ClockDistances, if
    /// they have changed. All in nanoseconds.
    kTime,
    kSleepEnd,     ///< after a snapshot: the thread's first call is a sleep until `value`
    kInstruction,  ///< BodyJournal::settle_instruction(); key: the site, or a CounterSample
    kPoll,  ///< as kAnswer, in place of the thread's last request and reply; key: PollCall::key()
    kBriefMask,  ///< BodyJournal::note_brief_mask(); key: the mask in P
    kAccess,     ///< as the kRequest of an access, but executed on the node; data: MemoryAccessed
    kLast = kAccess,
  };
  /// Keys of a kInstruction that tells the time stamp counter at the mark before it, and whether
  /// the body's readings of that are recorded. No code has these addresses, so a node that does not
  /// know them never uses the entry.
  enum CounterSample : std::uint8_t { kOfRecordedCounter, kOfUnrecordedCounter };
  /// What happens so long after a mark gets a new one.
  static constexpr std::int64_t kMarkPeriodNs = 1'000'000;

  Kind kind = Kind::kRun;
  std::int32_t tid = 0;
  std::uint64_t key = 0;
  std::int64_t value = 0;
  Bytes data = {};

  /// It has had no effect, and is made when a runtime likes: a replay may make fewer or more of
  /// these.
  bool is_reading() const {
    return kind == Kind::kClock || kind == Kind::kReading || (kind == Kind::kPoll && value == 0);
  }
  /// Its thread has to do that again.
  bool is_step() const {
    return kind == Kind::kRequest || kind == Kind::kAnswer || kind == Kind::kMappedAgain ||
           kind == Kind::kUnmapped || kind == Kind::kAccess || (kind == Kind::kPoll && value != 0);
  }
  bool is_counter_sample() const {
    return kind == Kind::kInstruction && key <= kOfUnrecordedCounter;
  }
  /// What a kRequest has in its data, if that is a T.
  template <class T>
  std::optional<T> requested() const {
    return kind == Kind::kRequest && data.size() == sizeof(T) ? record_at<T>(data) : std::nullopt;
  }

  void encode(WireWriter& writer) const;
  /// Takes the first from `bytes`; nothing if they end before it does.
  static Result<std::optional<JournalEntry>> take(ByteView& bytes);
};

/// Bytes that a call has written into the program's memory.
struct CallOutput {
  /// Instead of an argument's index.
  static constexpr std::uint8_t kAbsolute = 6;

  std::uint8_t argument = kAbsolute;  ///< that `offset` is added to
  std::uint64_t offset = 0;
  std::uint32_t size = 0;  ///< JournalEntry::kMostBytes at most
  OutputOrigin origin;
  ByteView bytes;  ///< if home does not have them

  void encode(WireWriter& writer) const;
  static Result<CallOutput> decode(WireReader& reader);
};

/// kTakeSnapshot.
struct SnapshotOrder {
  std::uint32_t may_add = 0;      ///< home has the last one, and would add to it
  std::uint32_t more_follow = 0;  ///< the body's writes are to stay tracked
};

/// kSnapshotBegin.
struct SnapshotBegin {
  std::uint32_t adds = 0;  ///< its rounds go on from those of the last one
};

/// kSnapshotEnd. The views are of the frame.
struct SnapshotEnd {
  JournalHead head;
  std::uint32_t pause_us = 0;
  ByteView contents;  ///< a ContentOffer of all that the image refers to
  ByteView entries;   ///< with which the new journal begins

  Bytes encode() const;
  static Result<SnapshotEnd> decode(ByteView data);
};

/// kAskStored.
struct StoredAsked {
  static constexpr std::uint32_t kMostBytes = 256 << 10;
  enum What : std::uint32_t { kJournal, kSentFrames, kContent, kFacts };

  What what = kJournal;
  std::uint32_t size = 0;
  std::uint64_t offset = 0;
  Sha256Digest content{};

  static Result<StoredAsked> decode(ByteView data);
};

}  // namespace drover

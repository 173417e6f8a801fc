// What a lost body has done since its image, read from its journal as a whole. Each step is
// complete: a request and its reply are one step, and what has had no effect and told nothing is
// left out.
#pragma once

#include <map>
#include <unordered_map>

#include "migrate/guest/journal/stored_journal.h"
#include "migrate/journal/call_description.h"

namespace drover {

struct RecordedStep {
  enum Kind : std::uint8_t {
    kNothing,    ///< a request that has had no reply, or whose call was not executed
    kCall,       ///< `data`: its outputs, if it was answered on the node
    kAccess,     ///< `data`: the MemoryAccessed; `result`: the digest of its inputs
    kChildCall,  ///< its reply is a kFrame
    kFrame,      ///< of home's, which the supervisor has to take at this point
    kSetting,    ///< the same for limits or a schedule
    kUnmapped,   ///< `data`: the payload
    kSignal,     ///< `data`: the SignalMessage; see `ended_call`
  };

  Kind kind = kNothing;
  CallEnd end = CallEnd::kDone;  ///< or kDisturbed, if the thread went on with the rest of the call
  bool was_begun = false;        ///< before the image
  std::int32_t tid = 0;
  std::int32_t ended_call = -1;  ///< the number of one that a signal has ended with `result`
  std::int64_t time_ns = 0;      ///< of the mark before it
  std::int64_t cpu_ns = 0;       ///< used by then, since the image
  std::uint64_t digest = 0;
  std::int64_t result = 0;
  const CallDescription* call = nullptr;    ///< of a kCall
  std::optional<std::uint64_t> frame = {};  ///< the position of its reply
  Bytes data = {};

  int number() const { return kind == kCall ? call->number : -1; }
};

struct RecordedRun {
  struct Mark {
    std::int64_t time_ns = 0;
    std::int64_t cpu_ns = 0;  ///< since the image
  };
  /// What the image says.
  struct Start {
    std::int32_t pid = 0;
    std::int64_t time_ns = 0;
    std::map<std::int32_t, SignalMask> blocked;  ///< by thread
  };

  /// A journal of 64 MiB gets a snapshot at once, and has fewer.
  static constexpr std::size_t kMostSteps = 4'000'000;

  /// Home's frames from `late` to `end` had not reached the lost body.
  static Result<RecordedRun> read(StoredJournal& journal, Start start, std::uint64_t late,
                                  std::uint64_t end);

  /// In the order of their effects: a write or a close(2) counts from its request, and other calls
  /// from their reply.
  std::vector<RecordedStep> steps;
  std::vector<Mark> marks;
  std::optional<ClockDistances> distances;                          ///< the first
  std::unordered_map<std::uint64_t, CallDescription> descriptions;  ///< by digest
};

/// What a step's call has written into its caller's memory, as one piece.
Result<Bytes> output_of(const RecordedStep& step, StoredJournal& journal);
/// Whether that is the result of a stat(2) or statx(2) of a file with this inode.
bool is_status_of(ByteView output, std::uint64_t inode);
/// The reply in a stored kReply. Its data are a view of the frame.
Result<CallReply> reply_in(const Frame& frame);

}  // namespace drover

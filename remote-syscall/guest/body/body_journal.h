// Where the supervisor of a protected body meets its journal (docs/internals/protection.md). What
// passes on the channel, the journal sees there; this is for what is decided on the node. A
// recorder notes it, and a replay decides it as it was noted.
#pragma once

#include <ctime>
#include <functional>

#include "common/net/frame.h"
#include "common/sha256.h"
#include "remote-syscall/guest/body/held_call.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// Why a replay may come to something else. The numbers travel.
enum class Doubt : std::uint32_t {
  kNone,
  kThreads,
  kSignal,
  kClocks,
  kInterruptedCall,
  kRandomBytes,
  kInstructions,
  kLast = kInstructions,
};

/// Where home has the bytes that a call has given the program, if it has them.
struct OutputOrigin {
  enum Kind : std::uint8_t { kNode, kSentFrames, kContent };
  Kind kind = kNode;
  std::uint64_t offset = 0;
  Sha256Digest content{};
};

/// What both ends of a channel count of a thread.
struct ThreadCounters {
  std::uint32_t signals_seen = 0;
  std::uint32_t signals_acknowledged = 0;
};

class BodyJournal {
 public:
  using Execute = std::function<Result<ShortAnswer>()>;

  virtual ~BodyJournal() = default;
  virtual bool is_replay() const = 0;

  /// A call that `execute` may answer on the node.
  virtual Result<ShortAnswer> answer(const HeldCall& call, const Execute& execute) = 0;
  /// What a thread reads of a clock that says `now_ns`. `site` tells its readings apart.
  virtual std::int64_t read_clock(const BodyThread& thread, clockid_t clock, std::uint64_t site,
                                  std::int64_t now_ns) = 0;
  /// The result of the instruction at `site` (InstructionTraps), which would be `fresh` now.
  virtual std::uint64_t settle_instruction(ForeignAddress site, std::uint64_t fresh) = 0;
  /// The same for RDTSC and RDTSCP. A replay may fail at one.
  virtual Result<std::uint64_t> settle_counter(const BodyThread& /*thread*/, ForeignAddress site,
                                               std::uint64_t fresh) {
    return settle_instruction(site, fresh);
  }
  /// Whether a replayed instruction has had a result that the journal lacks.
  virtual bool has_drawn() const { return false; }
  /// The data of a reply to which the body's CPU time has been added.
  virtual Status settle_cpu_time(const BodyThread& thread, Bytes& data) = 0;
  /// Whether an mmap(2) is made as a part of the last one (LastMapping). `may`: it could be now.
  virtual bool maps_again(const BodyThread& thread, const CallRequest& request, bool may) = 0;
  /// Whether a sleep goes home however short it is by now.
  virtual bool sleeps_at_home(const HeldCall& /*call*/) const { return false; }
  /// Whether home was told this untold mask of a handler, although that made no call.
  virtual bool tells_brief_mask(const BodyThread& /*thread*/) { return false; }

  // Only a recorder has use for these.
  /// Whether a call may be dispatched now. If not, it is asked again after each event.
  virtual Result<bool> admits(const HeldCall& /*call*/) { return true; }
  /// It counts only during `execute`.
  virtual void note_output(ForeignAddress /*at*/, ByteView /*data*/,
                           const OutputOrigin& /*origin*/) {}
  /// An access to memory that stays home has been executed on the node: the payloads that kAccess
  /// and kAccessed would have had.
  virtual void note_access(ByteView /*request*/, ByteView /*answer*/) {}
  /// Before a frame of home's is handled.
  virtual void note_frame(const Frame& /*frame*/) {}
  /// Where that frame ends among those that home keeps.
  virtual std::uint64_t position() const { return 0; }
  /// Threads that were frozen go on.
  virtual void note_run() {}
  virtual void note_clocks_unhooked() {}
  /// A thread waits in a call that may make another one, or a child.
  virtual void before_clone(const BodyThread& /*thread*/) {}
  /// Home is about to be told a handler's mask that it was not told at first. It has `in_p`.
  virtual void note_brief_mask(const BodyThread& /*thread*/, SignalMask /*in_p*/) {}
  /// About once a second, between calls and frames.
  virtual Status beat() { return {}; }
  virtual void note_doubt(Doubt /*doubt*/) {}
};

/// Writes what a call that is answered on the node gives the program. False if it cannot take it.
inline bool write_output(const Body& body, ForeignAddress at, ByteView data,
                         const OutputOrigin& origin = {}) {
  if (!body.memory.write_as_process(at, data)) return false;
  if (body.journal != nullptr) body.journal->note_output(at, data, origin);
  return true;
}

}  // namespace drover

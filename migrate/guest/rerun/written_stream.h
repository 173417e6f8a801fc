// What a lost body has written to one pipe, socket, terminal or file, and what a rerun makes of it.
//
// The journal has a digest of each write, which is called a portion here. A rerun has to write the
// same bytes, and may divide them differently. The last portions may be *revocable*: nobody has
// seen them, or they went to a terminal. The rerun may then write anything in their place.
#pragma once

#include <deque>
#include <optional>
#include <vector>

#include "common/wire.h"

namespace drover {

class WrittenStream {
 public:
  struct Portion {
    std::size_t step = 0;  ///< its index in the RecordedRun
    std::uint64_t size = 0;
    std::uint64_t digest = 0;
    /// The call has written only some of these bytes, so only the same call can repeat it.
    bool is_short = false;
    std::int32_t tid = 0;
  };
  struct Rules {
    std::size_t before_step = 0;  ///< later portions cannot be repeated yet
    bool may_divide = false;      ///< not so for a socket, which may keep the bounds of messages
    /// Bytes that end within a portion can be compared only later. So with several writers they
    /// are taken only if no thread can go on otherwise. So are bytes beyond the last portion.
    bool is_stalled = false;
    std::size_t room = 0;  ///< for new bytes
  };
  struct Taken {
    std::size_t size = 0;            ///< of the bytes; the rest has to be offered again
    std::vector<std::size_t> steps;  ///< of the portions that are repeated now, unless revocable
    bool is_short = false;           ///< the call has the result of its only step
  };

  /// In the order of the journal.
  void add(const Portion& portion);
  /// Makes the last portions revocable, up to so many bytes and from that step on.
  void allow_revoking(std::uint64_t bytes, std::size_t from_step);

  /// The portions that still have to be repeated.
  const std::deque<Portion>& required() const { return required_; }
  bool is_revocable() const { return is_revocable_; }
  /// The step by which others had seen all that they have seen of it; SIZE_MAX if that is the end.
  std::size_t free_from() const { return free_from_; }
  /// Nothing if the bytes cannot be taken now.
  std::optional<Taken> write(ByteView bytes, const Rules& rules);

  // These are for a stream without required portions.
  /// So many bytes at the end have not been repeated.
  std::uint64_t revoked_bytes() const;
  /// What stands in their place, or follows the last portion.
  const Bytes& new_bytes() const { return unmatched_; }
  /// Whether the rerun has so far written what the lost body had, but less of it.
  bool is_catching_up() const { return !has_differed_ && !revocable_.empty(); }

 private:
  std::optional<Taken> repeat(ByteView bytes, const Rules& rules);
  void write_freely(ByteView bytes);

  std::deque<Portion> required_;
  std::deque<Portion> revocable_;
  Bytes unmatched_;  // taken, and not found equal to a whole portion
  std::size_t free_from_ = SIZE_MAX;
  bool has_several_writers_ = false;
  bool is_revocable_ = false;
  bool has_differed_ = false;
};

}  // namespace drover

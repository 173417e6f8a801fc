// Copies of the files that a protected process has mapped. P holds the files themselves, but when
// one is written to, only the body still has what a replay has to see, and it may be lost by then.
//
// Installed files and large libraries are the same for many processes, which share their copies. A
// large program needs none: it cannot be written while P executes it (open(2), ETXTBSY).
//
// The system's libraries and locales are copied only where there is ample room, and a process is
// called protected without them: every process has some, and packages replace them by renaming.
#pragma once

#include <chrono>
#include <map>

#include "migrate/deputy/departure/away_process.h"
#include "migrate/deputy/protection/shared_copy.h"
#include "migrate/deputy/protection/spool.h"

namespace drover {

class MappedCopies {
 public:
  /// Each worker of a pool has its own. With more, a process is not called protected.
  static constexpr std::uint64_t kMostBytes = 256 << 20;
  /// Further code is shared.
  static constexpr std::uint64_t kMostCodeBytes = 1 << 20;

  /// Both outlive this.
  MappedCopies(const SpoolDirectory& directory, AwayProcess& process)
      : directory_(directory), process_(process) {}

  /// Follows what the process maps, and copies a few megabytes. Whether more are due at once.
  bool tend();
  /// Why a change to a mapped file would make a replay fail; empty if it would not.
  std::string why_lacking() const;
  /// Some are lacking, and not only for the moment.
  bool have_failed() const { return !too_large_.empty() || !stored_; }
  /// Gives up their room; `tend` makes them again.
  void drop() {
    if (spool_.size() > 0 || copying_) begin_anew({});
  }

  bool has(const Sha256Digest& digest) const;
  /// Of a content that it has. Fewer bytes at its end.
  Result<Bytes> read(const Sha256Digest& digest, std::uint64_t offset, std::size_t most) const;

 private:
  using Clock = std::chrono::steady_clock;
  enum class Kind : std::uint8_t { kOwn, kShared, kOfSystem };
  struct Wanted {
    Kind kind = Kind::kOwn;
    std::uint32_t index = 0;  // of the content
    std::uint64_t size = 0;
    Clock::time_point due;
    bool is_done = false;
    std::optional<std::uint64_t> begin = {};  // if it was as its digest says; 0 if shared
  };
  struct Copying {
    Sha256Digest digest;
    std::uint64_t begin = 0;
    std::unique_ptr<SharedCopy> shared = {};
    std::uint64_t copied = 0;
    std::optional<SettledContent> settled = {};
    Sha256 so_far = {};  // unless it is settled
  };

  bool has_all() const;
  void choose();
  void renew_shared();
  Status begin_copy(const Sha256Digest& digest, Wanted& wanted);
  Status copy_piece();
  Status read_original(const Wanted& wanted, std::uint64_t offset, std::span<std::byte> into);
  void begin_anew(Clock::time_point due);

  const SpoolDirectory& directory_;
  AwayProcess& process_;
  std::optional<std::uint64_t> chosen_at_;  // HeldFiles::changes
  std::map<Sha256Digest, Wanted> wanted_;
  bool are_all_done_ = false;  // saves an idle deputy the walks through `wanted_`
  std::string too_large_;      // the path of one that is left out
  bool has_missed_change_ = false;
  Spool spool_{directory_};
  std::unique_ptr<Copying> copying_;
  Status stored_;  // the last piece
  Clock::time_point next_look_;
  Clock::time_point renewed_;
  std::uint64_t sweep_mark_ = 0;  // at that time
};

}  // namespace drover

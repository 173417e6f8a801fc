// What home keeps of a protected process, taken from the frames of its channel: an image, the
// journal since, and the frames that home has sent since (docs/internals/protection.md).
//
// Home stores them without interpreting them. A supervisor does that, in its sandbox.
// Whatever is wrong with them, or does not fit,
// leaves the process unprotected until its next snapshot and does it no other harm.
#pragma once

#include <chrono>
#include <memory>

#include "common/net/secure_channel.h"
#include "migrate/deputy/departure/leaving_family.h"
#include "migrate/deputy/protection/spool.h"
#include "migrate/deputy/protection/spooled_base.h"
#include "migrate/journal/messages.h"
#include "migrate/journal/packed_entries.h"

namespace drover {

struct StoredImage {
  struct Extent {
    std::uint64_t begin = 0;
    std::uint64_t end = 0;
  };

  /// A snapshot that adds to the last one shares its spool and its rounds.
  std::shared_ptr<Spool> frames;
  std::vector<Extent> rounds = {};
  std::optional<Extent> rest = {};  ///< from the layout on
  Bytes contents = {};            ///< as in SnapshotEnd; empty if it is the one that has left home
  std::uint64_t whole_bytes = 0;  ///< in the spool, when nothing had been added yet
  std::shared_ptr<SpooledBase> base = {};  ///< which a kFromBase among the frames refers to
};

class StoredProcess final : public FrameTap, public BaseKeeper {
 public:
  /// How a snapshot has ended.
  struct Snapshot {
    bool is_stored = false;
    std::chrono::microseconds pause{};
    std::uint64_t bytes = 0;  ///< that have arrived
  };

  /// Takes the image that is sent next. `directory` outlives this.
  explicit StoredProcess(const SpoolDirectory& directory);

  /// From now on a send does not fail: home's server is not to stop halfway because a link has.
  void begin_service() { is_served_ = true; }
  /// Nothing of it is of use any more.
  void drop(const std::string& why);
  /// The channel leads to the target of a hop now. Takes the image out of `relayed`, which has
  /// tapped that channel so far.
  void begin_anew(StoredProcess& relayed);

  /// Takes the image and the journal out of `rerun`. They have all that home has sent before
  /// `position`.
  Status replace_image(StoredProcess& rerun, std::uint64_t position);

  /// Before kTakeSnapshot is sent.
  void expect_snapshot();
  /// Its supervisor is lost.
  void forget_snapshot();
  bool expects_snapshot() const { return snapshot_ != Stage::kNone; }
  std::optional<Snapshot> take_ended_snapshot() { return std::exchange(ended_, {}); }

  /// Fails if a part of what a replay needs has been evicted from the spool.
  Status check_intact() const;
  /// Whether a replay can be tried, or why not.
  Status check_whole() const;
  /// Null if there is none.
  const StoredImage* image() const { return image_ ? &*image_ : nullptr; }
  const Bytes& identity() const { return identity_; }
  const Spool& journal() const { return journal_; }
  const Spool& sent() const { return sent_; }
  const JournalHead& head() const { return head_; }

  bool use_copy(ByteView description, pid_t parent) override;
  void add_from_base(ForeignAddress at, ByteView pages) override;
  Bytes finish_copy() override;

  Sending on_send(std::uint16_t frame_type, ByteView head, ByteView body) override;
  /// Frames of the journal and of snapshots become an empty kJournal, which means nothing.
  void on_receive(Frame& frame) override;

 private:
  enum class Stage : std::uint8_t { kNone, kOrdered, kArriving };

  void keep_leaving(std::uint16_t frame_type, ByteView head, ByteView body);
  void add_to_next(std::uint16_t frame_type, ByteView head, ByteView body);
  Status take_journal(ByteView payload);
  void begin_snapshot(ByteView payload);
  Status end_snapshot(ByteView payload);
  void drop_next(const Error& why);

  const SpoolDirectory& directory_;
  bool is_served_ = false;
  Bytes identity_;
  std::optional<StoredImage> image_;
  std::string why_none_ = "its image has not been stored";
  std::optional<StoredImage> next_;  // ordered or arriving, and of use
  Stage snapshot_ = Stage::kNone;
  std::uint64_t snapshot_bytes_ = 0;
  std::optional<Snapshot> ended_;
  Spool journal_{directory_};
  Spool sent_{directory_};
  std::uint64_t position_ = 0;  // behind the last frame that was sent
  JournalHead head_;
  PackedEntries packed_;
  bool is_in_bundle_ = false;
};

}  // namespace drover

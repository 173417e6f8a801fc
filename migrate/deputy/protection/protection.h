// Keeps a process that is away recoverable (docs/internals/protection.md): stores what passes on
// its link, pins the files that it uses, and orders snapshots.
#pragma once

#include "migrate/deputy/link/supervisor_link.h"
#include "migrate/deputy/protection/effect_watch.h"
#include "migrate/deputy/protection/mapped_copies.h"
#include "migrate/deputy/protection/pinned_contents.h"
#include "migrate/deputy/protection/snapshot_schedule.h"
#include "migrate/deputy/protection/stored_process.h"
#include "migrate/journal/rerun_messages.h"

namespace drover {

class Protection {
 public:
  /// When a process comes home for want of protection.
  enum class Need : std::uint8_t {
    kNever,
    kIfBeyondRecovery,  ///< it cannot be stored, or its threads race for a stream
    kIfInDoubt,
  };

  /// `link`, which a hop or a recovery replaces, outlives this.
  Protection(SpoolDirectory directory, SupervisorLink& link, Need need)
      : directory_(std::move(directory)), link_(link), need_(need) {}
  Protection(const Protection&) = delete;
  Protection& operator=(const Protection&) = delete;

  /// The link is open, and the image is about to leave home.
  Status begin();
  /// Before the target is told of the hop. Gives the tap of its channel, which takes the image.
  Result<std::unique_ptr<StoredProcess>> begin_hop(SupervisorLink& target);
  /// Before the commit of a move from home.
  Status check_departure() const;
  // The link leads to a new body that runs. `process` and `files` outlive every use of this.
  void note_departure(AwayProcess& process, HomeFiles& files);
  void note_hop(StoredProcess& relayed);
  void note_recovery();
  /// As StoredProcess::replace_image.
  Status note_rerun(StoredProcess& outcome, std::uint64_t position);
  /// P does not agree with the stored image any more.
  void drop(const std::string& why) { stored_.drop(why); }
  /// kAskToWrite. It is answered in `tend`.
  Status on_wish_to_write(ByteView payload);

  /// The process may get a content that is not among home's frames.
  void pin(const Sha256Digest& digest, std::uint64_t size, const PinnedContents::Read& read);

  /// The stored image must not depend on what the node has from a sibling.
  BaseKeeper& base_keeper() { return stored_; }

  /// Orders a snapshot if one is due and `may_order`. `bytes`: of its memory, as its node has
  /// reported.
  void tend(bool may_order, std::uint64_t bytes, std::chrono::nanoseconds cpu_away);

  /// Whether that has to be called again soon.
  bool holds_writes() const { return !wishes_.empty(); }

  /// Notices what the spool has evicted, and copies mapped files. Not during a move. Whether it has
  /// more to do at once.
  bool tend_spool();

  /// To be called now and then, whatever the deputy is waiting for: others may want a snapshot.
  void end_turn_if_over();

  /// Why a recovery is impossible or may well fail; empty if it is expected to succeed.
  std::string why_not() const;
  /// Whether the process is to come home, by its Need.
  bool is_lacking() const;
  std::uint64_t snapshots() const { return snapshots_; }

  const StoredProcess& stored() const { return stored_; }
  const SpoolDirectory& directory() const { return directory_; }
  /// After the departure.
  const MappedCopies& copies() const { return *copies_; }
  EffectWatch& effects() { return *effects_; }
  PinnedContents& pins() { return pins_; }
  /// CPU time, and time, since the stored image.
  std::chrono::nanoseconds work() const { return cpu_away_ - cpu_of_image_; }
  std::chrono::nanoseconds age() const { return now() - image_taken_; }
  std::chrono::nanoseconds time_since_image_began() const { return now() - image_began_; }
  /// Of its memory, at least.
  std::uint64_t bytes() const;

 private:
  struct Wish {
    WriteAsked asked;
    LinkClock::Time since;
  };

  LinkClock::Time now() const { return link_.clock().now(); }
  bool is_protected() const {
    return stored_.image() != nullptr && stored_.head().doubt == Doubt::kNone;
  }
  SnapshotSchedule::Lack lack() const;
  void note_new_image();
  void note_snapshot(const StoredProcess::Snapshot& snapshot);
  SnapshotSchedule::Process as_scheduled() const;
  std::optional<WriteAllowed::When> decide(const Wish& wish, bool may_order);
  bool take_turn();
  void order_snapshot();
  void renew_pins();
  void drop_if_evicted();

  SpoolDirectory directory_;
  SupervisorLink& link_;
  Need need_;
  StoredProcess stored_{directory_};
  PinnedContents pins_{directory_};
  std::unique_ptr<MappedCopies> copies_;
  std::optional<EffectWatch> effects_;
  std::vector<Wish> wishes_;
  std::optional<LinkClock::Time> writes_held_since_;  // for the snapshot under way
  std::optional<LinkClock::Time> raced_at_;           // when its threads could last not be guarded
  SnapshotSchedule schedule_{now()};
  std::uint64_t snapshots_ = 0;
  bool has_last_snapshot_ = false;  // that its supervisor has sent
  std::uint64_t reported_bytes_ = 0;
  std::chrono::nanoseconds cpu_away_{};
  std::chrono::nanoseconds cpu_of_image_{};
  LinkClock::Time image_began_ = now();
  LinkClock::Time image_taken_;
  LinkClock::Time stored_at_;     // when it last had an image
  LinkClock::Time protected_at_;  // last
  LinkClock::Time ordered_at_;
  std::int64_t own_cpu_at_order_ns_ = 0;
  LinkClock::Time pins_renewed_ = now();
  std::uint64_t sweep_mark_ = directory_.sweep_mark();  // at that time
  LinkClock::Time spool_checked_;
  OwnedFd hold_;  // while a recovery may be near
  OwnedFd base_hold_;
  OwnedFd turn_;
  LinkClock::Time turn_ends_;
  LinkClock::Time next_try_;  // for a turn
};

}  // namespace drover

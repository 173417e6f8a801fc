// Sends home the image of a protected body that stays where it is (docs/internals/protection.md,
// "Snapshots"). Calls at home are not disturbed: in the image, a thread that is in one is about to
// make it.
#pragma once

#include "migrate/guest/departure/departure.h"
#include "migrate/guest/journal/recorder.h"

namespace drover {

/// Makes registers that were taken of a thread those with which it goes on in another body; there
/// it sends the call again that it is in. Gives the end of its local sleep.
std::optional<LocalSleep::Clock::time_point> show_in_snapshot(const ThreadParts& thread,
                                                              Registers& registers);

class Snapshots {
 public:
  /// `parts.alive` is called while the body stands still; its error ends the snapshot. `recorder`
  /// outlives this.
  Snapshots(Departure::Parts parts, JournalRecorder& recorder)
      : parts_(std::move(parts)), recorder_(recorder) {}

  Status begin(const SnapshotOrder& order);
  /// Does a piece of the work. Gives the time until there is more; nothing if none is under way.
  Result<std::optional<std::chrono::nanoseconds>> tend();
  /// kMayWrite. The snapshot that it tells to wait for may be over.
  Status on_permission_to_write(ByteView payload);
  /// The body is to be moved. Home learns that the one under way has failed, if there is one.
  Status give_up();

 private:
  using Clock = std::chrono::steady_clock;

  Result<Pace> step();
  bool is_settled() const;
  Status take_stopped();
  void show_for_snapshot(ProcessState& state, WireWriter& entries) const;
  void add_first_entries(WireWriter& entries) const;
  void end_tracking();

  Departure::Parts parts_;
  JournalRecorder& recorder_;
  std::optional<SnapshotOrder> order_;  // under way
  std::optional<Departure> image_;      // it stays for the next one, if more follow
  std::optional<Clock::time_point> prepared_at_;
};

}  // namespace drover

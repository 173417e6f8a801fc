// Home to remote: the move of a process away from its home, as the deputy makes it.
#pragma once

#include <chrono>
#include <list>
#include <memory>
#include <optional>

#include "common/process/memory/page_map.h"
#include "migrate/deputy/departure/away_process.h"
#include "migrate/deputy/departure/copy_turn.h"
#include "migrate/deputy/departure/foreign_writes.h"
#include "migrate/deputy/departure/last_checks.h"
#include "migrate/deputy/departure/leaving_contents.h"
#include "migrate/deputy/departure/leaving_family.h"
#include "migrate/deputy/departure/tracked_memory.h"
#include "migrate/deputy/link/supervisor_link.h"
#include "migrate/deputy/seccomp/read_filters.h"
#include "migrate/deputy/stopping/all_threads.h"
#include "migrate/deputy/stopping/early_stop.h"
#include "migrate/image/capture.h"
#include "migrate/image/image_sender.h"
#include "migrate/image/shared_memory.h"
#include "migrate/order.pb.h"

namespace drover {

struct MoveFigures {
  std::chrono::nanoseconds freeze{0};
  TransferFigures transfer;
  std::uint64_t content_bytes = 0;  ///< what the node's cache lacked; of an outbound move
  ContentTime content_time = {};
  std::uint64_t base_bytes = 0;  ///< what the node had from a sibling
};

class Outbound {
 public:
  struct Hooks {
    /// As run_as_tracer.
    std::function<void(const std::function<void()>&)> as_tracer;
    /// Called often while the image is sent. An error cancels the move.
    std::function<Status(const TransferFigures&)> meanwhile;
    /// Called once, before the process is first stopped.
    std::function<void()> before_stop = {};
    /// Whether the process is not to run any more while its memory is sent.
    std::function<bool()> is_urgent = [] { return false; };
    /// Called when the image has been sent. An error cancels the move.
    std::function<Status()> before_commit = {};
    /// Called before the process is stopped for the rest of the move, unless that is at its exec.
    std::function<void()> before_pause = [] {};
  };

  /// `link` is open. `order` outlives this, and `digests` the process that `make` gives.
  Outbound(const order::Outbound& order, std::string home_node, Hooks hooks, SupervisorLink& link,
           const KnownDigests& digests);
  /// Before the commit: the process goes on at home as if nothing had been.
  ~Outbound();

  /// Before `make`, which fails if the process has more by then.
  void expect_filters(ReadFilters read) {
    process_->filters = std::move(read.filters);
    sleeps_ = std::move(read.sleeps);
  }
  /// Before `make`. `keeper` is null or outlives this.
  void join_family(OwnedFd record_file, BaseKeeper* keeper) {
    family_.emplace(*process_, std::move(record_file), keeper, link_.channel());
  }
  /// After `make`: of its memory, so much may be missing from the size that its node reports.
  std::uint64_t bytes_of_base() const { return family_ ? family_->mapped_bytes() : 0; }
  /// Before `make`, which then stops the process at once, as `at_exec`.
  void take_over(EarlyStop& stop);
  /// Makes the move. On success the process is away and its hollow rest is held; on failure it
  /// runs where it was. `at_exec`: it is stopped before its files are sent, for it would only
  /// take home's CPU meanwhile, and fill memory that has to be sent, too; but not one of many whose
  /// files may take long.
  Result<std::unique_ptr<AwayProcess>> make();
  MoveFigures figures() const {
    return {freeze_, sender_.transfer(), sender_.content_bytes(), contents_.time(),
            family_ ? family_->saved_bytes() : 0};
  }
  /// After a failure: it would not have been one without pre-copy.
  bool again_without_pre_copy() const { return again_without_pre_copy_; }
  /// Whether the process has been stopped for longer than kLongestLag, beyond the time in
  /// which home can compare its pre-copied memory. Only during `make`.
  bool has_paused_too_long() const;
  bool is_hashing() const { return contents_.is_hashing(); }
  /// The body may run: there is no way back.
  bool committed() const { return committed_; }
  /// A signal has stopped the process. Only during `make`.
  bool stopped() const { return process_->stopped; }

 private:
  Status open_memory();
  Status unless_replaced(Status step) const;
  bool is_another_program() const;
  Status send_in_advance();
  Status send_files_in_advance(std::vector<MemoryArea>& areas);
  Status let_run_until(const std::function<bool()>& is_done);
  Status check_memory(std::vector<MemoryArea>& areas);
  Status check_same_program() const;
  Status send_identity();
  Status freeze_after_contents();
  Status freeze_at_exec();
  void announce_stop();
  Status freeze();
  Status capture_frozen();
  Status freeze_threads() { return freeze_all(threads_, pid_, process_->memory, vdso_, sleeps_); }
  Status check_may_move() const { return check_may_leave(threads_, order_, process_->filters); }
  Status make_scratch();
  Result<ProcessState> capture();
  Status send_image();
  Result<Layout> lay_out(std::vector<MemoryArea>& areas, std::uint64_t brk);
  Status begin_view();
  bool view_can_wait() const { return writes_ && writes_->sees_all_memory(); }
  void note_covered();
  PageSet written_by_kernel() const;
  Result<Frame> await_answer();
  Status agree();
  Status commit();
  Status hollow_out();
  Status clear_all_registrations();
  Status restore_all_registrations();
  Status drop_memory();
  Result<Injection> borrow(const TracedThread& thread) const;
  void undo();
  Status set_options(unsigned long options) const;
  const TracedThread& leader() const { return threads_.front().thread(); }
  Status pre_copy(const std::vector<MemoryArea>& areas);
  SharedPages* shared_pages() { return family_ && family_->is_offered() ? &*family_ : nullptr; }
  Status check_may_be_copied();
  Status track_writes();
  Status while_stopped(const std::function<Status()>& work);
  Status shut_out_writers();
  Status bar_and_check(BarredMemory& barred);
  Status set_tracked_aside();

  const order::Outbound& order_;
  pid_t pid_ = order_.pid();
  std::string home_node_;
  Hooks hooks_;
  SupervisorLink& link_;
  MoveTrace trace_ = link_.trace();
  std::unique_ptr<AwayProcess> process_;
  ForeignRange vdso_;                 // of the program that the move has begun with
  std::list<LeavingThread> threads_;  // the leading one first
  std::vector<ThreadState> states_;   // in the same order
  Scratch scratch_;
  std::vector<MemoryArea> areas_;  // while it stands still, the scratch among them
  OthersWithMemory others_;
  EarlierSleeps sleeps_;
  TrackedMemory tracked_{*process_};
  std::optional<ForeignWrites> writes_;  // not of a program that has only just begun
  std::optional<LeavingFamily> family_;
  ImageSender sender_;
  LeavingContents contents_;
  CopyTurn turn_;
  std::chrono::nanoseconds freeze_{0};
  std::uint64_t pre_copy_from_ = order_.pre_copy_from();
  bool is_at_exec_ = order_.at_exec();
  bool has_registrations_ = true;
  bool again_without_pre_copy_ = false;
  std::chrono::steady_clock::time_point frozen_at_;
  bool committed_ = false;
};

}  // namespace drover

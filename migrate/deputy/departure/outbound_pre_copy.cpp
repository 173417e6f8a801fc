// The part of a move from home in which the process still runs, and what that means for its end.
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <thread>

#include "common/keepalive.h"
#include "common/log.h"
#include "common/process/limits.h"
#include "common/process/threads/rseq.h"
#include "migrate/deputy/departure/outbound.h"
#include "migrate/image/stage.h"
#include "migrate/lease.h"

namespace drover {
namespace {

InjectedCall call_to_move(ForeignRange from, ForeignRange to, int flags) {
  return {"mremap",
          SYS_mremap,
          {from.start.value(), from.size(), from.size(),
           static_cast<std::uint64_t>(MREMAP_MAYMOVE | MREMAP_FIXED | flags), to.start.value()}};
}

InjectedCall call_to_allow(ForeignRange range, std::uint64_t protection) {
  return {"mprotect", SYS_mprotect, {range.start.value(), range.size(), protection}};
}

Error other_writer() { return try_again("another process is writing to its memory"); }

}  // namespace

// In the end its memory is mapped twice for a moment, which a limit would count.
Status Outbound::pre_copy(const std::vector<MemoryArea>& areas) {
  if (options_.pre_copy_from == 0 || channel_->protocol() < kFirstWithPreCopy ||
      PreCopy::bytes_of(areas) < options_.pre_copy_from || has_memory_limits(pid_))
    return {};
  DROVER_CHECK(while_stopped([this] { return make_tracker(); }));
  if (!tracker_) return {};
  DROVER_TRY(const MemoryFields fields, read_memory_fields(pid_));
  sender_.pre_copy({.memory = &process_->memory,
                    .pages = &*process_->pages,
                    .tracker = &*tracker_,
                    .areas = areas,
                    .left_out = {argument_pages(fields)},
                    .while_stopped = [this](const auto& work) { return while_stopped(work); },
                    .others_may_write = !options_.keep_memory});
  for (;;) {
    const auto pace = sender_.iterate();
    if (!pace) return sender_.explain(pace.error());
    if (*pace == Pace::kDone) return {};
    if (*pace == Pace::kWaiting) std::this_thread::sleep_for(Pacer::kPause);
    keep_alive();
    DROVER_CHECK(hooks_.meanwhile(sender_.transfer()));
  }
}

Status Outbound::make_tracker() {
  DROVER_CHECK(check_may_move());
  DROVER_TRY(const RseqRegistration rseq, leader().rseq());
  DROVER_CHECK(abort_rseq_section(leader(), process_->memory, rseq));
  DROVER_TRY(Injection injection, borrow(leader()));
  auto tracker = WriteTracker::over(injection, pid_, WriteTracker::Remaps::kAreFollowed);
  if (tracker)
    tracker_ = *std::move(tracker);
  else
    log_info("job {}: moving without pre-copy: {}", trace_.job(), tracker.error().message());
  return injection.end();
}

// By a tracer of its own, at whose end the process is free: a traced one would wait for us with
// every signal that it gets.
Status Outbound::while_stopped(const std::function<Status()>& work) {
  Status outcome;
  hooks_.as_tracer([&] {
    outcome = freeze_threads();
    if (outcome) outcome = check_same_program();
    if (outcome) outcome = work();
    if (const Status let_go = let_go_threads(); outcome) outcome = let_go;
  });
  return outcome;
}

/// Notes which of the frozen process's areas stay tracked. All others become as if they had never
/// been, and no area shows that it is.
Status Outbound::sort_out_tracked(std::vector<MemoryArea>& areas) {
  PageSet taken;
  for (const MemoryArea& area : areas) taken.add(area.range);
  for (MemoryArea& area : areas) {
    if (!tracker_ || !tracker_->has_registered(area)) continue;
    area.flags.userfault = false;
    if (PreCopy::can_take(area) && !taken.overlaps(Stage::place_of(area.range)) &&
        !area.range.overlaps(process_->kept_pages))
      tracked_.push_back(area.range);
    else
      DROVER_CHECK(tracker_->release(area.range));
  }
  return {};
}

Status Outbound::check_no_late_write(const ReadPages& read) {
  if (!sender_.pre_copy() || (sender_.pre_copy()->written_late(read) - written_by_kernel()).empty())
    return {};
  again_without_pre_copy_ = true;
  return other_writer();
}

// Nothing holds up others who write to tracked memory, and to change that would take 35 ms for a
// gigabyte. So it is moved aside, with the marks of its pages, once the body runs; and if somebody
// has written to it since it was read, the move is undone. Who comes upon the emptied areas before
// the view covers them gets an error.
Status Outbound::set_tracked_aside() {
  if (tracked_.empty() || options_.keep_memory) return {};
  const auto began = std::chrono::steady_clock::now();
  DROVER_CHECK(clear_all_registrations());
  std::vector<InjectedCall> calls;
  for (const ForeignRange& range : tracked_)
    calls.push_back(call_to_move(range, Stage::place_of(range), MREMAP_DONTUNMAP));
  std::size_t moved = 0;
  Status outcome = [&]() -> Status {
    for (const ForeignRange& range : tracked_) DROVER_CHECK(tracker_->refuse_missing(range));
    DROVER_TRY(Injection injection, Injection::trapping(leader(), scratch_));
    for (const InjectedCall& call : calls) {
      DROVER_CHECK(injection.call(call.what, call.number, call.arguments));
      ++moved;
    }
    DROVER_CHECK(injection.end());
    DROVER_CHECK(check_aside_unwritten());
    // As by a freeze of its control group: the body has heard nothing of us meanwhile.
    if (std::chrono::steady_clock::now() - began > kLease / 4)
      return try_again("it was held up at the end of the move; try again");
    return {};
  }();
  if (outcome) return {};
  again_without_pre_copy_ = true;
  // P without its memory must never run.
  if (!put_tracked_back(moved)) committed_ = true;
  return outcome;
}

Status Outbound::check_aside_unwritten() {
  PageStates states;
  for (const ForeignRange& range : tracked_)
    DROVER_CHECK(process_->pages->add_states_and_protect(Stage::place_of(range), states));
  for (const ForeignRange& range : written_by_kernel().ranges())
    states.written.remove(Stage::place_of(range));
  if (!states.written.empty()) return other_writer();
  filled_aside_ = std::move(states.own);
  return {};
}

Status Outbound::put_tracked_back(std::size_t count) {
  std::vector<InjectedCall> calls;
  for (const ForeignRange& range : std::span(tracked_).first(count))
    calls.push_back(call_to_move(Stage::place_of(range), range, 0));
  DROVER_TRY(Injection by_leader, Injection::trapping(leader(), scratch_));
  DROVER_CHECK(by_leader.call_all(process_->memory, calls));
  DROVER_CHECK(by_leader.end());
  tracker_.reset();
  auto state = states_.begin();
  for (const LeavingThread& thread : threads_) {
    DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), scratch_));
    DROVER_CHECK(injection.call_all(process_->memory, registrations(*state++)));
    DROVER_CHECK(injection.end());
  }
  return {};
}

/// Hands the emptied areas from the tracker to the view, and what is aside to the leftovers.
Status Outbound::cover_tracked(Injection& injection) {
  if (tracked_.empty()) return {};
  const auto allow_all = [&](std::uint64_t protection) {
    std::vector<InjectedCall> calls;
    for (const ForeignRange& range : tracked_) calls.push_back(call_to_allow(range, protection));
    return injection.call_all(process_->memory, calls);
  };
  DROVER_CHECK(allow_all(PROT_NONE));
  for (const ForeignRange& range : tracked_) DROVER_CHECK(tracker_->release(range));
  if (process_->view) process_->view->cover(areas_, {});
  DROVER_CHECK(allow_all(PROT_READ | PROT_WRITE));
  note_covered();
  const PageSet kin(shared_with_kin(areas_));
  PageSet places;
  for (const ForeignRange& range : tracked_) {
    places.add(Stage::place_of(range));
    if (kin.overlaps(range)) DROVER_CHECK(tracker_->release(Stage::place_of(range)));
  }
  process_->leftovers.add(places, filled_aside_);
  return {};
}

PageSet Outbound::give_up_pre_copy() {
  tracker_.reset();
  return sender_.pre_copy() ? sender_.pre_copy()->huge_pages() : PageSet();
}

}  // namespace drover

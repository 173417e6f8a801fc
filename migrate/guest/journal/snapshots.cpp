#include "migrate/guest/journal/snapshots.h"

#include <sys/syscall.h>

#include <algorithm>

#include "common/fault.h"
#include "common/kernel_file.h"
#include "common/log.h"
#include "migrate/guest/arrival/hooked_vdso.h"

namespace drover {
namespace {

/// To track writes splits huge pages for good, which may cost a program more than a longer pause.
std::uint64_t pre_copy_threshold_of(pid_t pid) {
  constexpr std::uint64_t kWorthPreCopy = 1 << 20, kMostSplitKib = 64 << 10;
  constexpr std::string_view kField = "AnonHugePages:";
  const auto sums = read_proc_file("/proc/" + std::to_string(pid) + "/smaps_rollup");
  const std::size_t at = sums ? sums->find(kField) : std::string::npos;
  const bool has_many = at != std::string::npos &&
                        std::strtoull(&(*sums)[at + kField.size()], nullptr, 10) > kMostSplitKib;
  return has_many ? 0 : kWorthPreCopy;
}

/// Whether its registers, and the call that it may be in, say all about it.
bool is_thread_settled(const ThreadSupervisor& supervisor) {
  const ThreadParts& thread = supervisor.parts();
  const bool is_plain = thread.state.is(RunState::kRunning) ||
                        thread.state.is(RunState::kGroupStopped) || thread.state.in_call();
  // A stub of the VdsoHooks may have made that.
  const bool asks_time =
      thread.state.in_call() && thread.call.request().number == SYS_clock_gettime;
  return is_plain && !asks_time && !supervisor.forwarded_calls().is_in_reading() &&
         !thread.state.gone() && !thread.has_child() && !thread.mapper.is_mapping() &&
         thread.signals.undelivered().empty();
}

}  // namespace

std::optional<LocalSleep::Clock::time_point> show_in_snapshot(const ThreadParts& thread,
                                                              Registers& registers) {
  if (!thread.state.in_call()) return thread.restart.show_for_snapshot(registers);
  registers.rax = static_cast<std::uint64_t>(
      thread.restart.sleeps_at_home() ? kErestartRestartblock : thread.restart.if_signalled());
  return std::nullopt;
}

Status Snapshots::begin(const SnapshotOrder& order) {
  if (std::exchange(order_, order))
    return malformed("request for a snapshot while one is under way");
  prepared_at_.reset();
  const std::uint64_t threshold = pre_copy_threshold_of(parts_.body->pid);
  if (threshold == 0) end_tracking();
  const bool adds = order.may_add != 0 && image_ && image_->go_on();
  if (!adds) image_.emplace(parts_, PrepareOrder{threshold}).compress_always();
  DROVER_CHECK(parts_.home->send(type(FrameType::kSnapshotBegin),
                                 encode_record(SnapshotBegin{adds ? 1U : 0U})));
  return fault_point("guest.snapshot.begun") ? Status{} : give_up();
}

Result<std::optional<std::chrono::nanoseconds>> Snapshots::tend() {
  using Wait = std::optional<std::chrono::nanoseconds>;
  if (!order_) return Wait();
  const Result<Pace> pace = step();
  if (!pace) {
    log_debug("no snapshot: {}", pace.error().message());
    DROVER_CHECK(give_up());
  }
  return pace && *pace == Pace::kWaiting ? Wait(Pacer::kPause) : Wait(0);
}

Status Snapshots::on_permission_to_write(ByteView payload) {
  DROVER_CHECK(recorder_.guard().on_answer(payload));
  if (!order_) recorder_.guard().note_snapshot_end();
  return {};
}

Status Snapshots::give_up() {
  end_tracking();
  if (!std::exchange(order_, std::nullopt)) return {};
  recorder_.guard().note_snapshot_end();
  return parts_.home->send(type(FrameType::kSnapshotEnd), {});
}

Result<Pace> Snapshots::step() {
  constexpr std::chrono::milliseconds kSettlePatience{200};
  BodySupervisor& supervisor = *parts_.supervisor;
  if (supervisor.ended() || supervisor.exiting() || supervisor.stopped())
    return try_again("it is not running");
  if (!prepared_at_) {
    DROVER_TRY(const Pace pace, image_->step());
    if (pace != Pace::kDone) return pace;
    prepared_at_ = Clock::now();
  }
  const bool more_follow = order_->more_follow != 0;
  if (is_settled()) DROVER_CHECK(supervisor.while_stopped([this] { return take_stopped(); }));
  if (order_ && Clock::now() - *prepared_at_ > kSettlePatience)
    return try_again("its threads are busy");
  if (order_) return Pace::kWaiting;
  if (!more_follow) end_tracking();
  return Pace::kDone;
}

bool Snapshots::is_settled() const {
  return std::ranges::all_of(parts_.supervisor->threads(), is_thread_settled);
}

/// Ends the order, unless a thread has begun something while it was being stopped.
Status Snapshots::take_stopped() {
  const auto began = Clock::now();
  for (ThreadSupervisor& thread : parts_.supervisor->threads()) DROVER_CHECK(thread.stop_in_call());
  if (!is_settled()) return {};
  // The new journal is to refer to nothing that was read ahead before it.
  DROVER_CHECK(parts_.supervisor->shortcuts().on_news());
  DROVER_CHECK(recorder_.send_all());
  WireWriter entries;
  DROVER_CHECK(image_->complete([&](ProcessState& state) { show_for_snapshot(state, entries); }));
  DROVER_CHECK(fault_point("guest.snapshot.pages-sent"));
  hook_inputs(*parts_.body, *parts_.hosted);

  const Bytes contents = ContentOffer{0, parts_.hosted->contents.all}.encode();
  add_first_entries(entries);
  const auto pause_us =
      std::min<std::int64_t>((Clock::now() - began) / std::chrono::microseconds(1), UINT32_MAX);
  const SnapshotEnd end{recorder_.begin_anew(), static_cast<std::uint32_t>(pause_us), contents,
                        entries.data()};
  DROVER_CHECK(parts_.home->send(type(FrameType::kSnapshotEnd), end.encode()));
  order_.reset();
  recorder_.guard().note_snapshot_end();
  return {};
}

void Snapshots::show_for_snapshot(ProcessState& state, WireWriter& entries) const {
  auto taken = state.threads.begin();
  for (const ThreadSupervisor& thread : parts_.supervisor->threads()) {
    const auto sleep_end = show_in_snapshot(thread.parts(), taken++->registers);
    if (sleep_end)
      JournalEntry{JournalEntry::Kind::kSleepEnd, thread.thread().home_tid, 0,
                   (sleep_end->time_since_epoch() + parts_.body->clock_ahead).count()}
          .encode(entries);
  }
}

void Snapshots::add_first_entries(WireWriter& entries) const {
  using Kind = JournalEntry::Kind;
  auto& threads = parts_.supervisor->threads();
  for (ThreadSupervisor& thread : threads)
    JournalEntry{Kind::kCounters, thread.thread().home_tid, 0, 0,
                 encode_record(thread.parts().home.counters())}
        .encode(entries);
  if (!parts_.body->vdso_hooks.has_clocks()) JournalEntry{Kind::kClocksUnhooked}.encode(entries);
  for (ThreadSupervisor& thread : threads) {
    const CallRequest& call = thread.parts().call.request();
    if (!thread.state().in_call()) continue;
    const std::uint64_t digest = digest_of_request(call);
    JournalEntry{Kind::kDescription, 0, digest, 0, CallDescription::of(call).encode()}.encode(
        entries);
    JournalEntry{Kind::kRequest, thread.thread().home_tid, digest,
                 static_cast<std::int64_t>(thread.parts().call.sequence()),
                 recorder_.describe_request(call.number, thread.forwarded_calls().last().arguments)}
        .encode(entries);
  }
}

// It fails only if the body is ending.
void Snapshots::end_tracking() {
  if (image_) static_cast<void>(image_->end_tracking());
  image_.reset();
}

}  // namespace drover

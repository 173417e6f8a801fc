#include "migrate/deputy/serving/served_process.h"

#include "common/process/user_thread.h"

namespace drover {

ServedProcess::ServedProcess(std::unique_ptr<AwayProcess> away, SupervisorLink& link,
                             std::function<void()> look_again)
    : away_(std::move(away)),
      link_(link),
      look_again_(std::move(look_again)),
      server_(away_->threads, away_->memory, link.channel(), away_->actions, calls_,
              away_->stopped) {
  server_.show_memory(away_->view.get());
  server_.hold_files(away_->held);
  server_.timers().add_to_clocks(away_->clock_offsets);
}

Status ServedProcess::begin() {
  DROVER_CHECK(server_.timers().adopt());
  for (const pid_t tid : away_->in_calls) server_.threads().await_call(tid);
  if (away_->kept_state)
    kept_.emplace(*away_, server_, [this] { static_cast<void>(link_.say_alive()); });
  return link_.begin_service();
}

void ServedProcess::count(order::Counters& counters) const {
  for (const auto& [number, count] : calls_.calls) {
    auto* call = counters.add_calls();
    call->set_number(number);
    call->set_served(count.served);
    call->set_forced_home(count.forced_home);
    call->set_answered_away(count.answered_away);
  }
  counters.set_away_ns(time_away().count());
  counters.set_remote_cpu_ns(remote_cpu_ns_);
  counters.set_supervisor_cpu_ns(supervisor_cpu_ns_);
  counters.set_charged_cpu_ns(server_.timers().charged_ns());
  counters.set_kept(can_resume());
  if (kept_) counters.set_why_not(kept_->why_not());
}

Status ServedProcess::on_frame(const Frame& frame) {
  const auto kind = static_cast<FrameType>(frame.type);
  if (kind == FrameType::kJournal) return {};  // StoredProcess has taken it
  if (kind == FrameType::kHeartbeat) {
    DROVER_TRY(const auto beat, decode_record<GuestHeartbeat>(frame.payload, "heartbeat"));
    note_remote_cpu(beat.cpu_ns);
    return {};
  }
  if (kind == FrameType::kCpuUsed) {
    DROVER_TRY(const auto used, CpuUsedMessage::decode(frame.payload));
    note_remote_cpu(used.process.runtime);
    supervisor_cpu_ns_ += std::uint64_t{used.supervisor_us} * 1000;
  }
  if (kind == FrameType::kMemory) return away_->view ? away_->view->on_pages(frame) : Status{};
  if (kind == FrameType::kAskToWrite && protection_ != nullptr)
    return protection_->on_wish_to_write(frame.payload);
  if (kind == FrameType::kAskContent) return away_->held.send_piece(frame, link_.channel());
  if (kind == FrameType::kUnmapped) return release_held_files(frame);
  if (link_.take_end(frame)) return failure_of(frame);
  const bool is_stored = protection_ != nullptr && protection_->stored().image() != nullptr;
  if (kind == FrameType::kFatal && (can_resume() || is_stored)) {
    // The program's own end by SIGKILL would be P's: its body was killed by its node.
    DROVER_TRY(const FatalMessage fatal, FatalMessage::decode(frame.payload));
    if (fatal.info.si_signo == SIGKILL) {
      link_.note_body_killed();
      return process_gone("it killed the remote process");
    }
  }
  return server_.on_frame(frame);
}

Status ServedProcess::tend(bool view_has_faults) {
  DROVER_CHECK(server_.threads().rest());
  DROVER_TRY(const bool has_more_to_drop, kept_ ? kept_->drop_some() : false);
  if (has_more_to_drop) look_again_();
  drop_leftovers();
  if (MemoryView* const view = away_->view.get(); view && (view_has_faults || view->shows_some())) {
    DROVER_CHECK(view->on_faults());
    HollowThread* const thread = view->is_old() ? resting_thread() : nullptr;
    if (thread != nullptr) DROVER_CHECK(view->take_back(*thread));
  }
  return tidy_held_files();
}

std::chrono::milliseconds ServedProcess::time_until_due() const {
  constexpr std::chrono::milliseconds kWhileSilent{200};
  auto longest = std::min(server_.threads().time_until_park().value_or(kHeartbeatPeriod),
                          server_.files().time_until_look());
  if (!away_->leftovers.empty())
    longest = std::min(longest, link_.silent() ? kWhileSilent : Leftovers::kBetweenPieces);
  const bool shows_some = away_->view && away_->view->shows_some();
  return shows_some ? std::min(longest, MemoryView::kShownFor) : longest;
}

void ServedProcess::stay_in_touch() {
  if (!away_->held.is_reading() && !server_.is_looking_ahead() && !user_thread::is_awaited())
    return;
  link_.note_heard();
  static_cast<void>(link_.say_alive());
}

Status ServedProcess::borrow_thread(const std::function<Status(Injection&)>& use) {
  HollowThread& leader = away_->threads.front();
  if (link_.told_to_leave()) return inject(leader, use);
  look_again_();  // it may have come upon a signal
  if (HollowThread* const thread = resting_thread()) {
    DROVER_CHECK(thread->stop());
    if (thread->state() == HollowThread::State::kStopped) return inject(*thread, use);
  }
  Status used = server_.begin_recall();
  if (used && leader.state() != HollowThread::State::kStopped)
    used = process_gone("the process has exited");
  if (used) used = inject(leader, use);
  DROVER_CHECK(link_.order_to_stay());
  DROVER_CHECK(server_.end_recall());
  return used;
}

Status ServedProcess::pause_view() {
  if (!away_->view) return {};
  DROVER_CHECK(away_->view->take_back(away_->threads.front()));
  away_->view->pause();
  return {};
}

// Covered before it is dropped: who read it in between would leave a page that nobody watches.
Status ServedProcess::drop_image() {
  const HollowThread& leader = away_->threads.front();
  if (leader.state() == HollowThread::State::kStopped) DROVER_CHECK(away_->drop_leftovers());
  if (away_->view) DROVER_CHECK(away_->view->cover(away_->kin.places()));
  if (leader.state() != HollowThread::State::kStopped) return {};
  if (can_resume()) {
    DROVER_TRY(const auto kept, read_memory_areas(away_->pid));
    return away_->bar_what_is_not_shown(kept);
  }
  DROVER_TRY(Injection injection, Injection::trapping(leader.thread(), leader.scratch()));
  if (!away_->view && !kept_) {
    DROVER_TRY(const auto uncovered, read_memory_areas(away_->pid));
    auto view =
        MemoryView::over(injection, away_->memory, leader.scratch(), link_.channel(), uncovered);
    if (view) away_->view = *std::move(view);
    server_.show_memory(away_->view.get());
  }
  DROVER_TRY(const auto areas, read_memory_areas(away_->pid));
  DROVER_CHECK(MemoryDrop(areas, leader.scratch(), away_->kept_pages, away_->kin.places())
                   .drop_all(injection, away_->memory));
  DROVER_CHECK(away_->kin.drop_changes(injection));
  DROVER_CHECK(injection.end());
  return away_->bar_what_is_not_shown(areas);
}

/// One that is in no call, unless a signal stops the process.
HollowThread* ServedProcess::resting_thread() {
  const auto resting = server_.threads().resting();
  return resting.empty() || server_.threads().stop_begun() ? nullptr : resting.front();
}

/// A piece now and then while a thread of P rests; all, if none has for long. What cannot be
/// freed now is tried again.
void ServedProcess::drop_leftovers() {
  constexpr std::chrono::milliseconds kLongestWait{500};
  Leftovers& leftovers = away_->leftovers;
  const auto now = link_.clock().now();
  if (leftovers.empty() || link_.silent() || now < drop_failed_at_ + kLongestWait) return;
  const bool rests = resting_thread() != nullptr;
  if (leftovers.waited() < (rests ? Leftovers::kBetweenPieces : kLongestWait)) return;
  const Status dropped = borrow_thread([&](Injection& injection) {
    return rests ? leftovers.drop_next(injection, away_->memory)
                 : leftovers.drop_all(injection, away_->memory);
  });
  if (!dropped) drop_failed_at_ = now;
}

// A replay would map them again.
Status ServedProcess::release_held_files(const Frame& frame) {
  return away_->held.release(frame, [this](const Sha256Digest& digest, ForeignRange place) {
    if (protection_ == nullptr) return;
    protection_->pin(digest, place.size(), [&](auto into) {
      return user_thread::call(true, [&] { return away_->memory.read(place.start, into); });
    });
  });
}

Status ServedProcess::tidy_held_files() {
  HollowThread* const thread = away_->held.is_untidy() ? resting_thread() : nullptr;
  if (thread == nullptr) return {};
  DROVER_CHECK(thread->stop());
  look_again_();  // it may have come upon a signal
  if (thread->state() != HollowThread::State::kStopped) return {};
  return inject(*thread, [this](Injection& injection) { return away_->held.tidy(injection); });
}

}  // namespace drover

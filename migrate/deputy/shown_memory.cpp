// The deputy's part in what others see of the memory of a process that is away.
#include "migrate/deputy/deputy.h"

namespace drover {

Status AwayProcess::bar_what_is_not_shown(const std::vector<MemoryArea>& areas) {
  std::vector<ForeignRange> but = kin.places();
  but.push_back(kept_pages);
  return barred.bar(threads.front(), memory, areas, but);
}

/// Who waits for pages from now on waits for the process to be at home, or for its next guest. All
/// threads of P are stopped.
Status Deputy::pause_view() {
  if (!process_->view) return {};
  DROVER_CHECK(process_->view->take_back(process_->threads.front()));
  process_->view->pause();
  return {};
}

/// The homecoming has failed: what has come of the image is old as soon as the body runs. It is
/// covered before it is dropped: who read it in between would leave a page that nobody watches.
Status Deputy::drop_image() {
  const HollowThread& leader = process_->threads.front();
  if (leader.state() == HollowThread::State::kStopped) DROVER_CHECK(process_->drop_leftovers());
  if (process_->view) DROVER_CHECK(process_->view->cover(process_->kin.places()));
  if (leader.state() != HollowThread::State::kStopped) return {};
  if (kept_ && kept_->whole()) {
    DROVER_TRY(const auto kept, read_memory_areas(pid_));
    return process_->bar_what_is_not_shown(kept);
  }
  DROVER_TRY(Injection injection, Injection::trapping(leader.thread(), leader.scratch()));
  if (!process_->view && !kept_) {
    DROVER_TRY(const auto uncovered, read_memory_areas(pid_));
    auto view =
        MemoryView::over(injection, process_->memory, leader.scratch(), *channel_, uncovered);
    if (view) process_->view = *std::move(view);
    server_->show_memory(process_->view.get());
  }
  DROVER_TRY(const auto areas, read_memory_areas(pid_));
  DROVER_CHECK(MemoryDrop(areas, leader.scratch(), process_->kept_pages, process_->kin.places())
                   .drop_all(injection, process_->memory));
  DROVER_CHECK(injection.end());
  return process_->bar_what_is_not_shown(areas);
}

Status Deputy::tend_view() {
  MemoryView* const view = process_->view.get();
  if (view == nullptr) return {};
  DROVER_CHECK(view->on_faults());
  if (!view->is_old() || server_->stop_begun()) return {};
  const auto resting = server_->resting();
  return resting.empty() ? Status{} : view->take_back(*resting.front());
}

}  // namespace drover

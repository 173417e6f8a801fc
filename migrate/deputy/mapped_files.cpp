// The deputy's part in the files that a process maps while away (held_files.h).
#include "migrate/deputy/deputy.h"

namespace drover {

Status Deputy::on_frame_of_files(const Frame& frame) {
  HeldFiles& held = process_->held;
  return frame.type == type(FrameType::kUnmapped) ? held.release(frame)
                                                  : held.send_piece(frame, *channel_);
}

/// As soon as a thread of P is in no call.
Status Deputy::tidy_held_files() {
  if (!process_->held.is_untidy() || server_->stop_begun()) return {};
  const auto resting = server_->resting();
  if (resting.empty()) return {};
  HollowThread& thread = *resting.front();
  DROVER_CHECK(thread.stop());
  busy_ = true;  // it may have come upon a signal
  if (thread.state() != HollowThread::State::kStopped) return {};
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  DROVER_CHECK(process_->held.tidy(injection));
  return injection.end();
}

/// While a large file is read, or a slow one is opened, the body keeps its lease, and it is not the
/// guest who is silent.
void Deputy::stay_in_touch() {
  if (!server_ || !(process_->held.is_reading() || server_->is_looking_ahead())) return;
  heard_ = std::chrono::steady_clock::now();
  static_cast<void>(say_alive());
}

}  // namespace drover

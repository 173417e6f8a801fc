// The journal and the channel of a rerun, as its supervisor sees them. No call is answered on the
// node, so that each becomes a request, which RerunThreads takes.
#pragma once

#include <sys/syscall.h>

#include "migrate/guest/journal/replayed_answers.h"
#include "migrate/guest/rerun/obligations.h"
#include "migrate/image/image_receiver.h"

namespace drover {

class RerunAnswers final : public ReplayedAnswers {
 public:
  using ReplayedAnswers::ReplayedAnswers;

  /// It outlives every call of `answer`.
  void use(Obligations& obligations) { obligations_ = &obligations; }

  // The same seeds make it likelier that the same bytes are written.
  Result<ShortAnswer> answer(const HeldCall& call, const Execute& execute) override {
    if (call.number != SYS_getrandom) return ShortAnswer();
    CallRequest room;
    const RecordedStep* const recorded =
        obligations_->take_random(digest_of_call(body().memory, call, room));
    if (recorded == nullptr) return execute();
    DROVER_CHECK(write_outputs(recorded->data, call));
    return ShortAnswer(recorded->result);
  }
  Status settle_cpu_time(const BodyThread& /*thread*/, Bytes& /*data*/) override { return {}; }

  Sending on_send(std::uint16_t frame_type, ByteView head, ByteView body) override {
    const auto kind = static_cast<FrameType>(frame_type);
    const bool is_for_home = kind == FrameType::kTryCall || kind == FrameType::kTryAccess ||
                             kind == FrameType::kSnapshotBegin || kind == FrameType::kSnapshotEnd ||
                             kind == FrameType::kRerunEnd || ImageReceiver::takes({frame_type, {}});
    return is_for_home ? Sending::kAsUsual : ReplayedAnswers::on_send(frame_type, head, body);
  }

 private:
  Obligations* obligations_ = nullptr;
};

}  // namespace drover

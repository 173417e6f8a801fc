#include "tools/mosrun/steering.h"

#include <poll.h>
#include <unistd.h>

#include "common/local/messages.h"
#include "common/local/sweep_socket.h"

namespace drover::mosrun {

Status Steering::open() {
  DROVER_TRY(LocalListener listener, LocalListener::open_abstract(sweep_socket_name(::getpid())));
  listener_.emplace(std::move(listener));
  return {};
}

void Steering::serve(const Handler& handler) {
  constexpr std::chrono::seconds kPatienceForRequest{1};
  auto caller = listener_ ? listener_->accept(kNoWait) : refusal("not open");
  const auto who = caller ? caller->peer() : caller.error();
  if (!who || (who->uid != 0 && who->uid != ::geteuid())) return;
  const auto packet = caller->receive(kPatienceForRequest, /*most_fds=*/0);
  if (!packet || !*packet) return;
  // A caller that has given up, because this process was stopped, has reported a failure.
  if (pollfd gone{caller->fd(), POLLRDHUP, 0}; ::poll(&gone, 1, 0) > 0) return;
  const auto request = decode_message<local::Request>((*packet)->data, "request");
  Result<local::Sweep> state = request ? handler(request->steer_sweep()) : request.error();
  local::Reply reply;
  if (state)
    *reply.mutable_sweep() = *std::move(state);
  else
    reply.set_error(state.error().message());
  static_cast<void>(caller->send(encode_message(reply), {}, kNoWait));
}

Status Steering::cancel_later(const local::SteerSweep::Lines& lines) {
  if (cancelled_.size() >= kMostRanges) return refusal("too many ranges of lines are canceled");
  cancelled_.emplace(lines.first(), lines.last());
  return {};
}

bool Steering::is_cancelled(std::size_t line) {
  while (!cancelled_.empty() && cancelled_.begin()->second < line)
    cancelled_.erase(cancelled_.begin());
  return !cancelled_.empty() && cancelled_.begin()->first <= line;
}

}  // namespace drover::mosrun

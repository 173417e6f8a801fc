// Frames over the standard streams of a login, without waiting.
#pragma once

#include <deque>
#include <functional>
#include <memory>

#include "common/event_loop.h"
#include "tools/borrow/frames.h"

namespace drover::borrow {

class FrameStream {
 public:
  /// Each end sends kPing so often.
  static constexpr std::chrono::seconds kPingPeriod{2};

  /// Neither may destroy the stream. `ended` is called once, with the error or an empty text.
  struct Handlers {
    std::function<void(const Frame&)> take;
    std::function<void(const std::string& why)> ended;
  };

  static Result<std::unique_ptr<FrameStream>> open(EventLoop& loop, OwnedFd input, OwnedFd output,
                                                   Handlers handlers);

  void send(const Frame& frame) { send_text(std::make_shared<std::string>(encode_frame(frame))); }
  /// Many streams may share one text.
  void send_text(std::shared_ptr<const std::string> text);
  /// From now on it sends pings, and ends after so long a silence.
  void keep_alive(int task, std::chrono::seconds patience);
  const std::string& other_line() const { return reader_.other_line(); }

 private:
  FrameStream(EventLoop& loop, OwnedFd input, OwnedFd output, Handlers handlers)
      : loop_(loop),
        input_(std::move(input)),
        output_(std::move(output)),
        handlers_(std::move(handlers)) {}
  void read();
  void flush();
  void end(const std::string& why);

  EventLoop& loop_;
  OwnedFd input_, output_;
  Handlers handlers_;
  FrameReader reader_;
  std::deque<std::shared_ptr<const std::string>> unsent_;
  std::size_t sent_ = 0;  // of the first of those
  std::chrono::seconds silence_{0};
  EventLoop::Hold reading_, writing_, pings_;
};

}  // namespace drover::borrow

#include "tools/borrow/frame_stream.h"

#include <fcntl.h>

#include <array>

namespace drover::borrow {

Result<std::unique_ptr<FrameStream>> FrameStream::open(EventLoop& loop, OwnedFd input,
                                                       OwnedFd output, Handlers handlers) {
  for (const OwnedFd* fd : {&input, &output})
    if (::fcntl(fd->get(), F_SETFL, O_NONBLOCK) < 0) return errno_error("the login's stream");
  std::unique_ptr<FrameStream> stream(
      new FrameStream(loop, std::move(input), std::move(output), std::move(handlers)));
  DROVER_TRY(stream->reading_, loop.watch(stream->input_.get(), EPOLLIN,
                                          [self = stream.get()](auto) { self->read(); }));
  return stream;
}

void FrameStream::send_text(std::shared_ptr<const std::string> text) {
  unsent_.push_back(std::move(text));
  if (!writing_.active()) flush();
}

// Periods are counted, so that the time for which this machine has slept is no silence.
void FrameStream::keep_alive(int task, std::chrono::seconds patience) {
  pings_ = loop_.every(kPingPeriod, [this, task, patience] {
    if ((silence_ += kPingPeriod) > patience) return end("the connection has gone silent");
    if (unsent_.empty()) send({task, verb::kPing});
  });
}

void FrameStream::read() {
  std::array<char, 128 << 10> piece;
  const ssize_t size = ::read(input_.get(), piece.data(), piece.size());
  if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (size <= 0) return end("");
  silence_ = {};
  reader_.append({piece.data(), static_cast<std::size_t>(size)});
  for (;;) {
    const auto frame = reader_.take();
    if (!frame) return end(frame.error().message());
    if (!*frame) return;
    if ((*frame)->verb != verb::kPing) handlers_.take(**frame);
  }
}

// If the other end has gone, its last words are still to be read, and then the end shows.
void FrameStream::flush() {
  while (!unsent_.empty()) {
    const std::string_view rest = std::string_view(*unsent_.front()).substr(sent_);
    const ssize_t size = ::write(output_.get(), rest.data(), rest.size());
    if (size < 0 && errno == EAGAIN) {
      if (writing_.active()) return;
      if (auto watch = loop_.watch(output_.get(), EPOLLOUT, [this](auto) { flush(); }))
        writing_ = *std::move(watch);
      return;
    }
    sent_ += size < 0 ? rest.size() : size;
    if (sent_ < unsent_.front()->size()) continue;
    unsent_.pop_front();
    sent_ = 0;
  }
  writing_.reset();
}

void FrameStream::end(const std::string& why) {
  reading_.reset();
  pings_.reset();
  handlers_.ended(why);
}

}  // namespace drover::borrow

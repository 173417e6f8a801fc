#include "migrate/guest/rerun/own_channel.h"

#include <algorithm>
#include <climits>

#include "common/records.h"
#include "remote-syscall/body_messages.h"

namespace drover {

std::optional<Bytes> OwnChannel::read(std::uint64_t size) {
  if (!is_readable() || size < (is_pipe() ? 1 : sizeof count_)) return std::nullopt;
  if (is_pipe()) {
    const auto end = bytes_.begin() + static_cast<std::ptrdiff_t>(std::min(size, bytes_.size()));
    Bytes taken(bytes_.begin(), end);
    bytes_.erase(bytes_.begin(), end);
    return taken;
  }
  if (count_ > 1 && reader_->mode == DescriptorFacts::kUnknownMode) return std::nullopt;
  const std::uint64_t taken = reader_->mode == DescriptorFacts::kSemaphore ? 1 : count_;
  count_ -= taken;
  return encode_record(taken);
}

// The smallest pipe holds PIPE_BUF bytes (pipe(7)), so the content fits at home.
bool OwnChannel::write(ByteView bytes) {
  if (is_pipe()) {
    if (bytes.empty() || bytes_.size() + bytes.size() > PIPE_BUF) return false;
    bytes_.append_range(bytes);
  } else {
    const auto added = record_at<std::uint64_t>(bytes);
    if (bytes.size() != sizeof count_ || *added >= UINT64_MAX - count_) return false;
    count_ += *added;
  }
  ++edges_;
  return true;
}

void OwnChannel::add_adjustments(std::vector<Adjustment>& adjustments) const {
  if (reader_->count > 0) adjustments.push_back({Adjustment::kDrain, reader_->fd});
  if (is_readable())
    adjustments.push_back(
        {Adjustment::kWrite, writer_->fd, 0, is_pipe() ? bytes_ : encode_record(count_)});
}

}  // namespace drover

#include "tools/borrow/frames.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/text.h"
#include "tools/shell_text.h"

namespace drover::borrow {
namespace {

std::string_view take_word(std::string_view& line) {
  const std::string_view word = line.substr(0, line.find(' '));
  line.remove_prefix(std::min(word.size() + 1, line.size()));
  return word;
}

}  // namespace

std::string encode_frame(const Frame& frame) {
  std::string words = frame.words;
  std::ranges::replace(words, '\n', ' ');
  return fmt::format("{}{} {} {} {}\n{}{}", kNoticePrefix, frame.task, frame.verb,
                     frame.bytes.size(), words, frame.bytes, frame.bytes.empty() ? "" : "\n");
}

void FrameReader::append(std::string_view bytes) {
  buffer_.erase(0, std::exchange(taken_, 0));
  buffer_ += bytes;
}

Result<std::optional<Frame>> FrameReader::take() {
  for (;;) {
    const std::string_view rest = std::string_view(buffer_).substr(taken_);
    const std::size_t end = rest.find('\n');
    if (std::min(end, rest.size()) > kLongestLine) return malformed("it has sent too long a line");
    if (end == std::string_view::npos) return std::optional<Frame>();
    std::string_view line = rest.substr(0, end);
    if (!line.starts_with(kNoticePrefix)) {
      if (!line.empty()) other_line_ = line;
      taken_ += end + 1;
      continue;
    }
    line.remove_prefix(kNoticePrefix.size());
    const auto task = parse_number<int>(take_word(line));
    const std::string_view verb = take_word(line);
    const auto size = parse_number(take_word(line));
    if (!task || !size || *size > kMostBytes) return malformed("it has sent a malformed message");
    if (rest.size() - end - 1 < *size) return std::optional<Frame>();
    taken_ += end + 1 + *size;
    return std::optional(Frame{*task, std::string(verb), std::string(line),
                               std::string(rest.substr(end + 1, *size))});
  }
}

}  // namespace drover::borrow

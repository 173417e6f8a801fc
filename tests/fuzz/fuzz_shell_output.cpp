// What a host prints to mosctl deploy: its notices are the same however the bytes are split.
#include <cstdlib>
#include <vector>

#include "tools/shell_text.h"

namespace {

std::vector<std::string> notices_in(std::string_view text, std::size_t piece) {
  drover::ShellOutput output;
  std::vector<std::string> found;
  for (std::size_t at = 0; at < text.size() && output.append(text.substr(at, piece)); at += piece)
    while (const auto notice = output.take_notice())
      found.insert(found.end(), {notice->what, drover::last_line(notice->output)});
  return found;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0 || size > drover::ShellOutput::kMostBytes) return 0;
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  if (notices_in(text, size) != notices_in(text, data[0] % 16 + 1)) std::abort();
  return 0;
}

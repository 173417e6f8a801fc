#include "common/process/proc_status.h"

#include <algorithm>

#include "common/kernel_file.h"
#include "common/text.h"

namespace drover {

Result<ProcStatus> ProcStatus::read(pid_t pid, const std::string& root) {
  DROVER_TRY(std::string text, read_proc_file(root + "/" + std::to_string(pid) + "/status"));
  return ProcStatus(std::move(text));
}

std::optional<std::string_view> ProcStatus::line(std::string_view name) const {
  for (std::size_t at = 0; (at = text_.find(name, at)) != std::string::npos; ++at) {
    std::string_view rest = std::string_view(text_).substr(at + name.size());
    if ((at > 0 && text_[at - 1] != '\n') || !rest.starts_with(':')) continue;
    rest = rest.substr(0, rest.find('\n'));
    return rest.substr(std::min(rest.find_first_not_of(" \t", 1), rest.size()));
  }
  return std::nullopt;
}

std::optional<std::uint64_t> ProcStatus::decimal(std::string_view name, std::size_t index) const {
  return number(name, index, 10);
}

std::optional<std::uint64_t> ProcStatus::hexadecimal(std::string_view name) const {
  return number(name, 0, 16);
}

std::optional<std::uint64_t> ProcStatus::number(std::string_view name, std::size_t index,
                                                int base) const {
  constexpr std::string_view kSeparators = " \t/";
  std::string_view values = line(name).value_or("");
  for (; index > 0; --index) {
    const std::size_t next =
        values.find_first_not_of(kSeparators, values.find_first_of(kSeparators));
    values.remove_prefix(std::min(next, values.size()));
  }
  return parse_number(values.substr(0, values.find_first_of(kSeparators)), base);
}

}  // namespace drover

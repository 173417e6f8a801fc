// mosctl cancel: ends lines of a running mosrun -S, or keeps them from starting.
#include "common/text.h"
#include "tools/mosctl/commands.h"

namespace drover::mosctl {

Status cancel(const Options& options) {
  DROVER_TRY(const pid_t pid, parse_pid(options.operands()[1]));
  local::Request request;
  for (const std::string& list : std::span(options.operands()).subspan(2))
    for (const std::string& range : split_fields(list, ",")) {
      const std::vector<std::string> ends = split_fields(range, "-");
      const auto first = parse_number(ends.front()), last = parse_number(ends.back());
      if (ends.size() > 2 || !first || !last || *first == 0 || *last < *first)
        return invalid_input(list + ": not line numbers such as 7 or 20-30");
      local::SteerSweep::Lines& lines = *request.mutable_steer_sweep()->add_cancel();
      lines.set_first(*first);
      lines.set_last(*last);
    }
  auto sweep = LocalClient::connect_to_sweep(pid);
  const auto answer = sweep ? sweep->ask_one(request) : sweep.error();
  if (!answer) return answer.error().within(std::to_string(pid));
  return {};
}

}  // namespace drover::mosctl

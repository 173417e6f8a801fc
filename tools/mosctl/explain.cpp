// mosctl explain: why a job stays where it is, or goes.
#include <fmt/format.h>

#include <cstdio>

#include "common/text.h"
#include "tools/explanation.h"
#include "tools/mosctl/commands.h"
#include "tools/table.h"

namespace drover::mosctl {
namespace {

void show_json(int pid, const local::Explanation& explanation) {
  Json candidates = Json::array();
  for (const local::Candidate& candidate : explanation.candidates()) {
    const bool can = candidate.why_not().empty();
    candidates.push_back({{"node", candidate.node()},
                          {"cost", can ? Json(candidate.cost()) : Json(nullptr)},
                          {"why_not", candidate.why_not()},
                          {"why_not_code", candidate.why_not_code()},
                          {"note", candidate.note()}});
  }
  Json json = decision_as_json(explanation);
  json["pid"] = pid;
  json["verdict"] = explanation.verdict();
  json["candidates"] = std::move(candidates);
  print_json(json);
}

}  // namespace

Status explain(const Options& options) {
  DROVER_TRY(const int pid, parse_pid(options.operands()[1]));
  const auto explanation = explain_job(options.text("run-dir"), pid);
  if (!explanation) return explanation.error().within(std::to_string(pid));
  if (options.yes("json")) {
    show_json(pid, *explanation);
    return {};
  }
  std::printf("%d: %s\n", pid, printable(explanation->verdict()).c_str());
  std::vector<Row> rows = {{"NODE", "SECONDS", "WHY"}};
  for (const local::Candidate& candidate : explanation->candidates()) {
    const bool can = candidate.why_not().empty();
    rows.push_back({candidate.node(), can ? fmt::format("{:.3f}", candidate.cost()) : "-",
                    printable(can ? candidate.note() : candidate.why_not())});
  }
  if (rows.size() > 1) print_table(rows, 0, FirstColumn::kName);
  return {};
}

}  // namespace drover::mosctl

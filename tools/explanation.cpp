#include "tools/explanation.h"

#include "common/local/client.h"
#include "common/reason.h"

namespace drover {

Result<local::Explanation> explain_job(const std::string& run_dir, int pid) {
  DROVER_TRY(LocalClient client, LocalClient::connect(run_dir, kLoadd));
  local::Request request;
  request.mutable_explain_job()->set_pid(pid);
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  return reply.explanation();
}

Json decision_as_json(const local::Explanation& explanation) {
  const auto& figures = explanation.figures();
  const bool moves = !explanation.target().empty();
  return {{"action", moves ? "move" : "stay"},
          {"target", moves ? Json(explanation.target()) : Json()},
          {"code", explanation.code()},
          {"advice", advice_for(reason_named(explanation.code()))},
          {"figures", std::map<std::string, double>(figures.begin(), figures.end())}};
}

}  // namespace drover

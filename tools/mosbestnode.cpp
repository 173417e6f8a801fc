// mosbestnode: the node on which a new process would fare best now.
#include <cstdio>

#include "common/config.h"
#include "common/crash_report.h"
#include "common/local/client.h"
#include "tools/terminal_text.h"

namespace drover {
namespace {

Result<std::string> best_node(const Options& options) {
  DROVER_TRY(LocalClient client, LocalClient::connect(options.text("run-dir"), kLoadd));
  local::Request request;
  local::BestNode& wanted = *request.mutable_best_node();
  wanted.set_memory_bytes(options.number("memory") << 20);
  for (const std::string& node : options.names("only")) wanted.add_only_nodes(node);
  wanted.set_only_ask(true);
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  return reply.chosen().node();
}

int run(int argc, char** argv) {
  Options options("mosbestnode", "[options]", "Print the best node for a new process.");
  options
      .add({"memory", 'm', OptionKind::kNumber, "MB", "", "memory that the process needs", 1,
            1U << 30})
      .add({"only", 'j', OptionKind::kNames, "A,B", "", "choose among these nodes"})
      .use("run-dir")
      .operands(0, 0);
  options.parse_or_exit(argc, argv);
  const auto node = best_node(options);
  Status printed = node ? Status() : Status(node.error());
  if (node && (std::puts(printable(*node).c_str()) < 0 || std::fflush(stdout) != 0))
    printed = errno_error("stdout");
  if (printed) return 0;
  print_error("mosbestnode", printed.error());
  return 1;
}

}  // namespace
}  // namespace drover

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::run(argc, argv);
}

// mosmon: the cluster at a glance, live on a terminal or as one frame of text.
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "common/config.h"
#include "common/crash_report.h"
#include "common/local/client_warnings.h"
#include "common/signal_set.h"
#include "tools/mosmon/json.h"
#include "tools/mosmon/screen.h"
#include "tools/terminal_text.h"

namespace drover::mosmon {
namespace {

/// Of a frame that is printed.
constexpr int kPrintedEvents = 5;
constexpr int kDefaultWidth = 80;
constexpr int kLeastWidth = 20;
constexpr int kMostWidth = 500;

/// Of the terminal on stdout; without one COLUMNS says it, as for ps(1).
int printed_width() {
  int width = kDefaultWidth;
  if (const auto of_terminal = terminal_width()) {
    width = static_cast<int>(*of_terminal);
  } else if (const char* columns = std::getenv("COLUMNS")) {
    const std::string_view text = columns;
    std::from_chars(text.data(), text.data() + text.size(), width);
  }
  return std::clamp(width, kLeastWidth, kMostWidth);
}

Status print_once(const Report& report, Choice choice, bool json) {
  if (json) {
    std::puts(to_json(report).c_str());
  } else {
    Cluster cluster;
    cluster.take(report);
    choice.keys = false;
    const int height = full_height(cluster, choice, kPrintedEvents);
    std::fputs(draw(cluster, choice, printed_width(), height).grid.text().c_str(), stdout);
  }
  if (std::fflush(stdout) != 0) return errno_error("stdout");
  return {};
}

Status watch(const Options& options, const Choice& choice) {
  Feed feed(options.text("run-dir"));
  const bool with_jobs = choice.shown == Shown::kJobs;
  const Report report = feed.ask(with_jobs);
  // Who starts it without a loadd wants to know that, not to look at an empty screen.
  if (!report.nodes) return unreachable(report.loadd_trouble);
  if (choice.shown == Shown::kVms && !report.vms) return report.vms.error();
  bool once = options.yes("once") || options.yes("json") || ::isatty(STDIN_FILENO) == 0 ||
              ::isatty(STDOUT_FILENO) == 0;
  if (!once) {
    DROVER_TRY(const bool able, can_show_screens());
    once = !able;
  }
  if (once) return print_once(report, choice, options.yes("json"));
  // The screen has to follow the terminal, whatever our parent has ignored or blocked.
  ::signal(SIGWINCH, SIG_DFL);
  change_signal_mask(SIG_SETMASK, signal_set({}));
  Cluster cluster;
  cluster.take(report);
  DROVER_TRY(const auto watcher,
             Watcher::start(std::move(feed), std::chrono::seconds(options.number("delay"))));
  DROVER_TRY(Mover mover, Mover::create(options.text("run-dir")));
  return show(std::move(cluster), *watcher, mover, choice);
}

int run(int argc, char** argv) {
  Options options("mosmon", "[options]",
                  "Show the nodes of the cluster and their load in real time.");
  options.add({"once", 0, OptionKind::kSwitch, "", "", "print one frame as text and exit"})
      .add({"json", 0, OptionKind::kSwitch, "", "", "print one snapshot as JSON and exit"})
      .add({"delay", 'd', OptionKind::kNumber, "S", "1", "seconds between updates", 1, 3600})
      .add({"sort", 's', OptionKind::kText, "KEY", "name",
            "sort by name, load, memory, guests or speed"})
      .add({"jobs", 'j', OptionKind::kSwitch, "", "", "start on the jobs page"})
      .add({"vms", 0, OptionKind::kSwitch, "", "", "start on the page of virtual machines"})
      .add({"memory", 'm', OptionKind::kSwitch, "", "", "start with bars that show memory use"})
      .use("run-dir")
      .operands(0, 0);
  options.parse_or_exit(argc, argv);
  silence_local_warnings();  // they would be written into the middle of the screen
  const auto sort = sort_by_name(options.text("sort"));
  if (!sort) {
    std::fprintf(stderr, "mosmon: --sort: must be name, load, memory, guests or speed\n");
    return 2;
  }
  Choice choice;
  choice.sort = *sort;
  if (options.yes("memory")) choice.bars = Bars::kMemory;
  if (options.yes("jobs")) choice.shown = Shown::kJobs;
  if (options.yes("vms")) choice.shown = Shown::kVms;
  const Status done = watch(options, choice);
  if (done) return 0;
  print_error("mosmon", done.error());
  return 1;
}

}  // namespace
}  // namespace drover::mosmon

int main(int argc, char** argv) {
  drover::report_crashes();
  return drover::mosmon::run(argc, argv);
}

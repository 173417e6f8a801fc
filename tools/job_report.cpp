#include "tools/job_report.h"

#include <fmt/format.h>

#include <map>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "common/foreign_words.h"
#include "common/placement/seconds.h"
#include "common/reason.h"
#include "tools/job_verdict.h"
#include "tools/terminal_text.h"

namespace drover {
namespace {

std::map<std::string, std::uint64_t> in_order(
    const google::protobuf::Map<std::string, std::uint64_t>& by_node) {
  return {by_node.begin(), by_node.end()};
}

/// Labels and words.
std::vector<std::pair<std::string, std::string>> lines_of_tasks(
    const local::JobReport::Tasks& tasks) {
  std::string counts =
      fmt::format("{} committed, {} discarded", tasks.committed(), tasks.discarded());
  if (tasks.discarded() > 0)
    counts += " after " + time_in_words(tasks.discarded_cpu_ns()) + " of CPU time";
  if (tasks.running() > 0) counts += fmt::format(", {} running", tasks.running());
  std::vector<std::pair<std::string, std::string>> lines = {{"tasks", counts}};
  std::string label = "  CPU time";
  for (const auto& [node, ns] : in_order(tasks.cpu_ns()))
    lines.emplace_back(std::exchange(label, ""), time_in_words(ns) + " on " + node);
  label = "  discarded";
  for (const auto& some : tasks.discards())
    lines.emplace_back(std::exchange(label, ""),
                       fmt::format("{} ({}); last: {}: {}", some.count(), some.cause(),
                                   some.command(), some.why()));
  return lines;
}

std::string advice_for_driver(const std::string& driver) {
  return fmt::format(
      "try mosrun --tasks=all, if the commands of {} may start late and in any order", driver);
}

Json tasks_as_json(const local::JobReport& report) {
  const local::JobReport::Tasks& tasks = report.tasks();
  Json json = {{"running", tasks.running()},
               {"committed", tasks.committed()},
               {"discarded", tasks.discarded()},
               {"failed", tasks.failed().count()},
               {"cpu_s", Json::object()},
               {"discarded_cpu_s", seconds_of_ns(tasks.discarded_cpu_ns())},
               {"discards", Json::array()},
               {"unsteady", tasks.unsteady().count()}};
  if (tasks.has_unsteady()) json["last_unsteady"] = tasks.unsteady().last();
  if (!report.no_tasks_why().empty()) {
    json["none_why"] = report.no_tasks_why();
    json["none_code"] = report.no_tasks_code();
  }
  if (!report.task_driver().empty()) json["advice"] = advice_for_driver(report.task_driver());
  for (const auto& [node, ns] : in_order(tasks.cpu_ns())) json["cpu_s"][node] = seconds_of_ns(ns);
  for (const auto& some : tasks.discards())
    json["discards"].push_back({{"cause", some.cause()},
                                {"count", some.count()},
                                {"command", some.command()},
                                {"reason", some.why()}});
  return json;
}

}  // namespace

std::string report_as_text(const local::ProcessList& job) {
  const local::JobReport& report = job.report();
  std::string text;
  const auto line = [&](std::string_view label, const std::string& words) {
    text += fmt::format("{:<15}{}\n", label, printable(words));
  };
  std::set<std::string_view> advised;
  const auto advise = [&](const local::JobReport::Stay& stay) {
    const std::string_view advice = advice_for(reason_named(stay.code()));
    if (advised.insert(advice).second) line("  what to do", std::string(advice));
  };
  if (const std::string verdict = verdict_in_words(report); !verdict.empty())
    line("verdict", verdict);
  std::string_view loss_label = "largest loss";
  for (const local::JobReport::Stay& loss : notable_losses(report)) {
    line(std::exchange(loss_label, "next loss"), loss_in_words(report, loss));
    advise(loss);
  }
  line("job", fmt::format("{} ({}), {} process{}{}", job.pid(), whole_characters(job.command()),
                          report.processes(), report.processes() == 1 ? "" : "es",
                          report.runs() ? ", running" : ""));
  line("elapsed", time_in_words(report.elapsed_ns()));
  if (report.partial())
    line("incomplete", "migrated was restarted while the job ran");
  else if (!report.no_estimate_why().empty())
    line("at home alone", "unknown: " + report.no_estimate_why());
  else if (has_estimate(report) && report.elapsed_ns() > 0)
    line("at home alone",
         fmt::format("about {} (gain {:.1f}x)", time_in_words(report.alone_ns()),
                     seconds_of_ns(report.alone_ns()) / seconds_of_ns(report.elapsed_ns())));
  const auto times = [&](std::string_view label, const auto& by_node) {
    for (const auto& [node, ns] : in_order(by_node))
      line(std::exchange(label, ""),
           time_in_words(ns) + " on " + node + (node == job.home() ? " (home)" : ""));
  };
  times("CPU time", report.cpu_ns());
  times("Drover's own", report.drover_cpu_ns());
  if (report.peak_bytes() > 0) line("peak memory", size(report.peak_bytes()));
  if (report.moves() > 0) line("moves", std::to_string(report.moves()));
  const auto incidents = [&](std::string_view label, const local::JobReport::Incidents& all) {
    if (all.count() > 0)
      line(label, fmt::format("{}; last: {}", all.count(), whole_characters(all.last())));
  };
  if (report.has_tasks())
    for (const auto& [label, words] : lines_of_tasks(report.tasks())) line(label, words);
  incidents("failed tasks", report.tasks().failed());
  incidents("unsteady tasks", report.tasks().unsteady());
  if (!report.no_tasks_why().empty()) line("tasks", "none: " + report.no_tasks_why());
  if (!report.task_driver().empty()) line("  what to do", advice_for_driver(report.task_driver()));
  incidents("forced home", report.forced_home());
  incidents("failed moves", report.failed_moves());
  incidents("recoveries", report.recoveries());
  incidents("lost processes", report.losses());
  for (const auto& stay : report.stays()) {
    const std::string of =
        stay.command().empty() ? "" : " of " + std::string(whole_characters(stay.command()));
    line("stayed at home", fmt::format("{}{}: {}", time_in_words(stay.cpu_ns()), of, stay.why()));
    advise(stay);
  }
  return text;
}

Json report_as_json(const local::ProcessList& job) {
  const local::JobReport& report = job.report();
  Json json = {{"job", job.job()},
               {"pid", job.pid()},
               {"command", whole_characters(job.command())},
               {"home", job.home()},
               {"running", report.runs()},
               {"incomplete", report.partial()},
               {"processes", report.processes()},
               {"elapsed_s", seconds_of_ns(report.elapsed_ns())},
               {"alone_s", has_estimate(report) ? Json(seconds_of_ns(report.alone_ns())) : Json()},
               {"peak_bytes", report.peak_bytes()},
               {"moves", report.moves()},
               {"failed_moves", report.failed_moves().count()},
               {"forced_home", report.forced_home().count()},
               {"recoveries", report.recoveries().count()},
               {"losses", report.losses().count()},
               {"tasks", tasks_as_json(report)},
               {"drover_cpu_s", Json::object()},
               {"stayed", Json::array()}};
  for (const auto& [node, ns] : in_order(report.cpu_ns())) json["cpu_s"][node] = seconds_of_ns(ns);
  for (const auto& [node, ns] : in_order(report.drover_cpu_ns()))
    json["drover_cpu_s"][node] = seconds_of_ns(ns);
  for (const auto& stay : report.stays())
    json["stayed"].push_back({{"command", whole_characters(stay.command())},
                              {"cpu_s", seconds_of_ns(stay.cpu_ns())},
                              {"reason", stay.why()},
                              {"code", stay.code()},
                              {"advice", advice_for(reason_named(stay.code()))}});
  json.update(verdict_as_json(report));
  return json;
}

}  // namespace drover

#include "tools/job_report.h"

#include <fmt/format.h>

#include <map>
#include <string_view>
#include <utility>

#include "common/foreign_words.h"
#include "tools/terminal_text.h"

namespace drover {
namespace {

/// By words of the reason. The first that fits counts.
constexpr std::pair<std::string_view, std::string_view> kAdvice[] = {
    {"memory is shared",
     "let the processes use pipes or sockets (Open MPI: --mca btl tcp,self), and put data that "
     "they only read in a file, or in ordinary memory before the fork"},
    {"open for writing", "close or unmap the file in the process that writes it"},
    {"MAP_SHARED", "copy the file to a local disk, or mount it read-only"},
    {"seccomp", "run it with the container's default seccomp profile, or without a filter"},
    {"security profile", "ask the administrator for allow-profiles in drover.conf(5)"},
    {"allow-root-jobs", "run it as an ordinary user"},
    {"io_uring", "switch io_uring off in the program"},
    {"is traced", "run it without the debugger"},
    {"--protect=require", "start it without --protect=require"},
    {"mosrun -l", "start it without -l, or use mosctl unlock"},
    {"many system calls", "use larger tasks or buffers, and keep its files on a local disk"},
    {"would return home", "let each process compute for longer between its forks and execs"},
    {"pays off", "give each process more work, or start the job with mosrun -b"},
    {"no other node is", "the other nodes are as busy; add nodes, or run fewer processes at once"},
    {"no other node can", "see mosctl nodes and mosctl check"},
    {"waiting for its move", "give each process more work"}};

std::string_view advice_for(std::string_view why) {
  for (const auto& [words, advice] : kAdvice)
    if (why.find(words) != std::string_view::npos) return advice;
  return "see the reasons to stay in mosmigrate(1)";
}

double seconds_of(std::uint64_t ns) { return static_cast<double>(ns) / 1e9; }

std::string time_in_words(std::uint64_t ns) {
  const auto s = static_cast<std::uint64_t>(seconds_of(ns));
  return s < 600 ? fmt::format("{:.1f} s", seconds_of(ns))
                 : fmt::format("{}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60);
}

std::map<std::string, std::uint64_t> cpu_by_node(const local::JobReport& report) {
  return {report.cpu_ns().begin(), report.cpu_ns().end()};
}

}  // namespace

std::string report_as_text(const local::ProcessList& job) {
  const local::JobReport& report = job.report();
  std::string text;
  const auto line = [&](std::string_view label, const std::string& words) {
    text += fmt::format("{:<15}{}\n", label, printable(words));
  };
  line("job", fmt::format("{} ({}), {} process{}{}", job.pid(), whole_characters(job.command()),
                          report.processes(), report.processes() == 1 ? "" : "es",
                          report.runs() ? ", running" : ""));
  line("elapsed", time_in_words(report.elapsed_ns()));
  if (report.partial())
    line("incomplete", "migrated was restarted while the job ran");
  else if (report.elapsed_ns() > 0)
    line("at home alone",
         fmt::format("about {} (gain {:.1f}x)", time_in_words(report.alone_ns()),
                     seconds_of(report.alone_ns()) / seconds_of(report.elapsed_ns())));
  std::string_view label = "CPU time";
  for (const auto& [node, ns] : cpu_by_node(report))
    line(std::exchange(label, ""),
         time_in_words(ns) + " on " + node + (node == job.home() ? " (home)" : ""));
  if (report.peak_bytes() > 0) line("peak memory", size(report.peak_bytes()));
  for (const auto& stay : report.stays()) {
    line("stayed at home", fmt::format("{} of {}: {}", time_in_words(stay.cpu_ns()),
                                       whole_characters(stay.command()), stay.why()));
    line("  what to do", std::string(advice_for(stay.why())));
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
               {"elapsed_s", seconds_of(report.elapsed_ns())},
               {"alone_s", report.partial() ? Json() : Json(seconds_of(report.alone_ns()))},
               {"peak_bytes", report.peak_bytes()},
               {"stayed", Json::array()}};
  for (const auto& [node, ns] : cpu_by_node(report)) json["cpu_s"][node] = seconds_of(ns);
  for (const auto& stay : report.stays())
    json["stayed"].push_back({{"command", whole_characters(stay.command())},
                              {"cpu_s", seconds_of(stay.cpu_ns())},
                              {"reason", stay.why()},
                              {"advice", advice_for(stay.why())}});
  return json;
}

}  // namespace drover

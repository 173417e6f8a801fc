#include "tools/job_verdict.h"

#include <fmt/format.h>

#include "common/foreign_words.h"
#include "common/placement/seconds.h"
#include "common/reason.h"

namespace drover {
namespace {

/// A smaller gain or loss is within the error of the estimate.
constexpr double kNoticeable = 1.1;

double ratio(std::uint64_t part, std::uint64_t whole) {
  return static_cast<double>(part) / static_cast<double>(whole);
}

bool has_bounds(const local::JobReport& report) {
  return !report.partial() && report.most_alone_ns() > 0 && report.elapsed_ns() > 0;
}

bool has_lost_time(const local::JobReport& report) {
  const std::uint64_t alone_ns = has_estimate(report) ? report.alone_ns() : report.most_alone_ns();
  return has_bounds(report) && ratio(report.elapsed_ns(), alone_ns) > kNoticeable;
}

std::string gain_in_words(const local::JobReport& report) {
  if (!has_bounds(report)) return "";
  const bool is_estimate = has_estimate(report);
  if (has_lost_time(report))
    return fmt::format("lost time: at home alone it would have taken {} {}",
                       is_estimate ? "about" : "at most",
                       time_in_words(is_estimate ? report.alone_ns() : report.most_alone_ns()));
  const double gain =
      ratio(is_estimate ? report.alone_ns() : report.least_alone_ns(), report.elapsed_ns());
  if (gain > kNoticeable)
    return fmt::format("{}{:.1f} times as fast as at home alone", is_estimate ? "" : "at least ",
                       gain);
  return is_estimate ? "about as fast as at home alone" : "may have been faster at home alone";
}

Loss loss_in(const local::JobReport::Stay& loss) { return loss_of(reason_named(loss.code())); }

}  // namespace

std::string verdict_in_words(const local::JobReport& report) {
  std::string gain = gain_in_words(report);
  if (report.cluster_cpu_ns() == 0 || report.elapsed_ns() == 0) return gain;
  const double cpus = ratio(report.cluster_cpu_ns(), report.elapsed_ns());
  return fmt::format("used {:.0f} % of the cluster's {:.{}f} CPUs{}{}",
                     100 * ratio(report.used_cpu_ns(), report.cluster_cpu_ns()), cpus,
                     cpus < 10 ? 1 : 0, gain.empty() ? "" : "; ", gain);
}

std::vector<local::JobReport::Stay> notable_losses(const local::JobReport& report) {
  constexpr double kLeastShare = 0.05;
  constexpr std::size_t kMostShown = 3;
  std::vector<local::JobReport::Stay> shown;
  for (const local::JobReport::Stay& loss : report.unused())
    if (shown.empty() ||
        (shown.size() < kMostShown && ratio(loss.cpu_ns(), report.cluster_cpu_ns()) >= kLeastShare))
      shown.push_back(loss);
  return shown;
}

std::string loss_in_words(const local::JobReport& report, const local::JobReport::Stay& loss) {
  const std::string of =
      loss.command().empty() ? "" : fmt::format(" ({})", whole_characters(loss.command()));
  return fmt::format("{:.0f} %, {}{}: {}", 100 * ratio(loss.cpu_ns(), report.cluster_cpu_ns()),
                     loss_title(loss_in(loss)), of, loss.why());
}

Json verdict_as_json(const local::JobReport& report) {
  const bool has_share = report.cluster_cpu_ns() > 0;
  Json json = {
      {"verdict", verdict_in_words(report)},
      {"cluster_cpu_s", has_share ? Json(seconds_of_ns(report.cluster_cpu_ns())) : Json()},
      {"used_share",
       has_share ? Json(ratio(report.used_cpu_ns(), report.cluster_cpu_ns())) : Json()},
      {"lost_time", has_lost_time(report)},
      {"least_alone_s", has_bounds(report) ? Json(seconds_of_ns(report.least_alone_ns())) : Json()},
      {"most_alone_s", has_bounds(report) ? Json(seconds_of_ns(report.most_alone_ns())) : Json()},
      {"unused", Json::array()}};
  for (const local::JobReport::Stay& loss : report.unused())
    json["unused"].push_back({{"loss", loss_name(loss_in(loss))},
                              {"share", ratio(loss.cpu_ns(), report.cluster_cpu_ns())},
                              {"command", whole_characters(loss.command())},
                              {"reason", loss.why()},
                              {"code", loss.code()},
                              {"advice", advice_for(reason_named(loss.code()))}});
  return json;
}

bool has_estimate(const local::JobReport& report) {
  return !report.partial() && report.alone_ns() > 0;
}

std::string time_in_words(std::uint64_t ns) {
  const auto s = static_cast<std::uint64_t>(seconds_of_ns(ns));
  return s < 600 ? fmt::format("{:.1f} s", seconds_of_ns(ns))
                 : fmt::format("{}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60);
}

}  // namespace drover

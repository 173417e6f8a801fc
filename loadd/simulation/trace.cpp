#include "loadd/simulation/trace.h"

#include <algorithm>
#include <nlohmann/json.hpp>

namespace drover {
namespace {

/// Anything that is no number counts as 0.
double amount_in(const nlohmann::json& value) {
  constexpr double kMostAmount = 1e12;
  return value.is_number() ? std::clamp(value.get<double>(), 0.0, kMostAmount) : 0;
}

Result<TracedProcess> traced_process_in(const nlohmann::json& told, std::size_t number) {
  if (!told.is_object() || !told.contains("program") || !told["program"].is_string() ||
      !told.contains("pieces") || !told["pieces"].is_array() || told["pieces"].empty())
    return malformed("a process lacks its program or its pieces");
  const auto field = [&](const char* name) {
    return told.contains(name) ? amount_in(told[name]) : 0;
  };
  TracedProcess process;
  process.program = told["program"];
  if (told.contains("parent")) process.parent = static_cast<std::size_t>(field("parent"));
  if (process.parent >= number) return malformed("a process comes before its parent");
  process.is_command = told.contains("is_command") && told["is_command"] == true;
  process.is_in_pool = told.contains("is_in_pool") && told["is_in_pool"] == true;
  for (const nlohmann::json& piece : told["pieces"]) {
    if (!piece.is_array() || piece.size() != 2) return malformed("a piece is not a pair");
    process.pieces.push_back({static_cast<std::size_t>(amount_in(piece[0])), amount_in(piece[1])});
  }
  process.loading_seconds = field("loading_s");
  process.growing_seconds = field("growing_s");
  process.threads = std::max(1.0, field("threads"));
  process.memory_bytes = field("memory_mb") * 1e6;
  process.mapped_bytes = field("mapped_mb") * 1e6;
  process.library_bytes = field("library_mb") * 1e6;
  process.transfers = field("transfers");
  process.bytes = field("mb") * 1e6;
  process.round_trips = field("round_trips");
  process.task_bytes = field("task_mb") * 1e6;
  return process;
}

}  // namespace

Result<Trace> Trace::parse(std::string_view text) {
  constexpr int kMostDepth = 8;
  const auto is_shallow = [](int depth, auto, const auto&) { return depth <= kMostDepth; };
  const auto all = nlohmann::json::parse(text, is_shallow, /*allow_exceptions=*/false);
  if (!all.is_object() || !all.contains("processes") || !all["processes"].is_array())
    return malformed("not a trace");
  Trace trace;
  for (const nlohmann::json& told : all["processes"]) {
    DROVER_TRY(TracedProcess process, traced_process_in(told, trace.processes.size()));
    trace.processes.push_back(std::move(process));
  }
  return trace;
}

}  // namespace drover

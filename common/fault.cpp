#include "common/fault.h"

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <map>
#include <string>
#include <thread>

#include "common/log.h"

namespace drover {
namespace {

std::map<std::string, std::string, std::less<>> parse(const char* text) {
  std::map<std::string, std::string, std::less<>> faults;
  std::string_view rest = text ? text : "";
  while (!rest.empty()) {
    const std::string_view item = rest.substr(0, rest.find(','));
    rest.remove_prefix(std::min(rest.size(), item.size() + 1));
    const auto colon = item.find(':');
    if (colon == std::string_view::npos) continue;
    faults.emplace(item.substr(0, colon), item.substr(colon + 1));
  }
  return faults;
}

}  // namespace

Status check_faults(std::string_view text) {
  while (!text.empty()) {
    const std::string item(text.substr(0, text.find(',')));
    text.remove_prefix(std::min(text.size(), item.size() + 1));
    const std::size_t colon = item.find(':');
    if (std::ranges::find(kFaultPoints, item.substr(0, colon)) == kFaultPoints.end())
      return invalid_input(item.substr(0, colon) + ": no such step (deputy --list-fault-points)");
    const std::string action = colon == std::string::npos ? "" : item.substr(colon + 1);
    const auto has_number = [&](std::string_view name) {
      return action.starts_with(name) && action.size() > name.size() &&
             action.find_first_not_of("0123456789", name.size()) == std::string::npos;
    };
    if (action != "fail" && action != "kill" && !has_number("kill=") && !has_number("delay="))
      return invalid_input(item + ": the action must be fail, kill, kill=N or delay=MS");
  }
  return {};
}

Status fault_point(FaultPoint point) {
  static const auto faults = parse(std::getenv("DROVER_FAULT"));
  const auto it = faults.find(point.name());
  if (it == faults.end()) return {};
  const std::string& action = it->second;
  static std::map<std::string_view, int> passes;
  if (action.starts_with("kill=") && ++passes[point.name()] < std::atoi(action.c_str() + 5))
    return {};
  log_warn("fault point {}: {}", point.name(), action);
  if (action.starts_with("kill")) raise(SIGKILL);
  if (action.starts_with("delay=")) {
    std::this_thread::sleep_for(std::chrono::milliseconds(std::atoi(action.c_str() + 6)));
    return {};
  }
  return refusal("injected failure at " + std::string(point.name()));
}

}  // namespace drover

#include "migrate/migrated/node/adopt_rule.h"

#include <fnmatch.h>
#include <pwd.h>

#include <algorithm>
#include <set>

#include "common/kernel_file.h"
#include "common/text.h"

namespace drover {
namespace {

/// Ids that systemd gives to services for as long as they run, and nobody's
/// (https://systemd.io/UIDS-GIDS).
constexpr uid_t kFirstDynamicUid = 61184;
constexpr uid_t kLastSpecialUid = 65535;

bool is_ordinary(uid_t uid) {
  return uid >= kFirstOrdinaryUid && (uid < kFirstDynamicUid || uid > kLastSpecialUid);
}

Result<uid_t> user_id(const std::string& name) {
  auto uid = parse_number<uid_t>(name);
  if (!uid) {
    const passwd* user = ::getpwnam(name.c_str());
    if (user == nullptr) return invalid_input(name + ": no such user");
    uid = user->pw_uid;
  }
  if (*uid == 0) return invalid_input("processes of root cannot be adopted");
  return *uid;
}

Status take_condition(std::string_view word, AdoptRule& rule) {
  const std::size_t equals = word.find('=');
  const std::string_view name = word.substr(0, equals);
  const std::string value(equals == std::string_view::npos ? "" : word.substr(equals + 1));
  if (value.empty()) {
    return invalid_input(std::string(word) + ": expected name=value");
  } else if (name == "user") {
    DROVER_TRY(rule.user, user_id(value));
  } else if (name == "cgroup") {
    rule.cgroup = value;
  } else if (name == "command") {
    rule.command = value;
  } else if (name == "cpu") {
    const auto seconds = parse_number<std::uint32_t>(value);
    if (!seconds) return invalid_input("cpu must be a number of seconds");
    rule.cpu = std::chrono::seconds(*seconds);
  } else {
    return invalid_input(std::string(name) + ": expected user, cgroup, command or cpu");
  }
  return {};
}

bool fits(const std::string& pattern, std::string_view text) {
  return pattern.empty() || ::fnmatch(pattern.c_str(), std::string(text).c_str(), 0) == 0;
}

/// Any of the paths in lines of the form "4:cpu,cpuacct:/PATH" (cgroups(7)).
bool is_in(const std::string& pattern, std::string_view cgroups) {
  if (pattern.empty()) return true;
  return std::ranges::any_of(split_words(cgroups, "\n"), [&](std::string_view line) {
    const std::size_t path = line.find(":/");
    return path != std::string_view::npos && fits(pattern, line.substr(path + 1));
  });
}

/// Why no process meets the condition; empty if one may.
std::string why_never_met(std::string_view name, std::string_view pattern) {
  constexpr std::ptrdiff_t kLongestCommand = 15;  // TASK_COMM_LEN, less its NUL
  if (name == "cgroup" && pattern.find_first_of("/*?[\\") != 0)
    return "a control group path begins with /";
  if (name != "command") return "";
  if (pattern.starts_with('/')) return "a process name does not include a directory";
  const bool plain = pattern.find_first_of("[\\") == std::string_view::npos;
  if (plain && std::ssize(pattern) - std::ranges::count(pattern, '*') > kLongestCommand)
    return "process names are truncated to 15 bytes";
  return "";
}

}  // namespace

Result<std::vector<AdoptRule>> parse_adopt_rules(std::string_view text) {
  std::vector<AdoptRule> rules;
  for (const std::string_view part : split_words(text, ";")) {
    const auto conditions = split_words(part, " \t");
    if (conditions.empty()) continue;
    AdoptRule rule;
    for (const std::string_view condition : conditions)
      DROVER_CHECK(take_condition(condition, rule));
    rules.push_back(std::move(rule));
  }
  return rules;
}

std::vector<std::string> adopt_rule_mistakes(std::string_view text) {
  std::vector<std::string> mistakes;
  for (const std::string_view rule : split_words(text, ";")) {
    std::set<std::string_view> names;
    for (const std::string_view condition : split_words(rule, " \t")) {
      const std::size_t equals = condition.find('=');
      if (equals == std::string_view::npos) continue;
      const std::string_view name = condition.substr(0, equals);
      if (!names.insert(name).second)
        mistakes.push_back(std::string(name) +
                           " appears twice in a rule and only the last one applies; use two rules");
      if (const std::string why = why_never_met(name, condition.substr(equals + 1)); !why.empty())
        mistakes.push_back(std::string(condition) + " matches no process: " + why);
    }
  }
  return mistakes;
}

bool adopts(const std::vector<AdoptRule>& rules, const ProcessStatus& process,
            std::string_view cgroups) {
  const uid_t uid = process.owner();
  if (uid == 0) return false;
  return std::ranges::any_of(rules, [&](const AdoptRule& rule) {
    return (rule.user ? uid == *rule.user : is_ordinary(uid)) &&
           std::chrono::nanoseconds(process.cpu_ns) >= rule.cpu &&
           fits(rule.command, process.command) && is_in(rule.cgroup, cgroups);
  });
}

bool tracing_is_free(const std::string& root) {
  return read_kernel_number(root + "/sys/kernel/yama/ptrace_scope").value_or(0) == 0;
}

}  // namespace drover

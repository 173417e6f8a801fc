#include "loadd/vms/vm_settings.h"

#include <fmt/format.h>
#include <fnmatch.h>

#include <algorithm>

#include "common/names.h"
#include "common/text.h"

namespace drover {
namespace {

/// The lines of a key that may be repeated.
std::vector<std::string> values_of(const Options& options, std::string_view key) {
  std::vector<std::string> values;
  for (const std::string& line : split_words(options.text(key), ";"))
    if (const std::string_view value = trimmed(line, " \t"); !value.empty())
      values.emplace_back(value);
  return values;
}

/// Commas and semicolons separate them, but not behind a backslash; nor does the comma of web[1,2].
std::vector<std::string> patterns_of(const Options& options, std::string_view key) {
  std::vector<std::string> patterns(1);
  for (std::string_view rest = options.text(key); !rest.empty();) {
    std::size_t length = 1;
    if (rest.starts_with("\\,") || rest.starts_with("\\;")) {
      rest.remove_prefix(1);
    } else if (rest[0] == ',' || rest[0] == ';') {
      patterns.emplace_back();
      rest.remove_prefix(1);
      continue;
    } else if (rest[0] == '[') {
      const std::size_t end = rest.find_first_of("];");
      if (end != std::string_view::npos && rest[end] == ']') length = end;
    }
    patterns.back() += rest.substr(0, length);
    rest.remove_prefix(length);
  }
  for (std::string& pattern : patterns) pattern = std::string(trimmed(pattern, " \t"));
  std::erase(patterns, "");
  return patterns;
}

Status add_host(const std::string& line, std::vector<VmSettings::Host>& hosts) {
  std::vector<std::string> words = split_words(line);
  if (words.size() != 2 || words[1].find("://") == std::string::npos)
    return invalid_input(line + ": must be a node's name and a libvirt URI");
  for (char& letter : words[0]) letter = std::tolower(letter, std::locale::classic());
  const VmSettings::Host host{words[0], words[1]};
  if (!valid_name(host.node)) return invalid_input(host.node + ": not a node's name");
  for (const VmSettings::Host& other : hosts) {
    if (other.node == host.node) return invalid_input(host.node + ": named twice");
    if (other.uri == host.uri) return invalid_input(host.uri + ": named twice");
  }
  if (hosts.size() == VmSettings::kMostHosts)
    return invalid_input(fmt::format("more than {} hosts", VmSettings::kMostHosts));
  hosts.push_back(host);
  return {};
}

}  // namespace

bool VmSettings::names(const std::string& vm) const {
  return std::ranges::any_of(
      patterns, [&](const std::string& pattern) { return matches_vm_pattern(pattern, vm); });
}

bool VmSettings::shares(const std::string& disk) const {
  return std::ranges::any_of(
      shared_disks, [&](const std::string& pattern) { return matches_vm_pattern(pattern, disk); });
}

std::string VmSettings::uri_of(const std::string& host) const {
  const auto found = std::ranges::find(hosts, host, &Host::node);
  return found == hosts.end() ? "" : found->uri;
}

bool matches_vm_pattern(const std::string& pattern, const std::string& name) {
  return pattern == name || ::fnmatch(pattern.c_str(), name.c_str(), 0) == 0;
}

Options vm_options() {
  Options options("vmbalanced", "[options]",
                  "Live-migrate virtual machines from crowded or draining hosts, through libvirt.");
  for (const char* key : {"node-name", "state-dir", "run-dir", "vm-balancing", "vm-host", "vm",
                          "vm-shared-disk", "vm-imbalance-seconds", "vm-tunnel", "log-level"})
    options.use(key);
  options.add(
      {"check", 0, OptionKind::kSwitch, "", "", "check the settings against the hosts, and exit"});
  options.require_file();
  return options;
}

Result<VmSettings> vm_settings(const Options& options) {
  VmSettings settings;
  settings.node = options.text("node-name");
  settings.run_dir = options.text("run-dir");
  settings.state_dir = options.text("state-dir");
  if (options.text("vm-balancing") == "advise") settings.mode = VmSettings::Mode::kAdvise;
  if (options.text("vm-balancing") == "on") settings.mode = VmSettings::Mode::kOn;
  for (const std::string& line : values_of(options, "vm-host"))
    if (const Status added = add_host(line, settings.hosts); !added)
      return added.error().within("vm-host");
  if (settings.mode != VmSettings::Mode::kOff && settings.hosts.empty())
    return invalid_input(options.source("vm-balancing") + ": requires vm-host");
  settings.patterns = patterns_of(options, "vm");
  settings.shared_disks = patterns_of(options, "vm-shared-disk");
  settings.imbalance = std::chrono::seconds(options.number("vm-imbalance-seconds"));
  settings.tunnel = options.yes("vm-tunnel");
  return settings;
}

}  // namespace drover

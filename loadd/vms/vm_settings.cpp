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
  return std::ranges::any_of(patterns, [&](const std::string& pattern) {
    return pattern == vm || ::fnmatch(pattern.c_str(), vm.c_str(), 0) == 0;
  });
}

std::string VmSettings::uri_of(const std::string& host) const {
  const auto found = std::ranges::find(hosts, host, &Host::node);
  return found == hosts.end() ? "" : found->uri;
}

Options vm_options() {
  Options options("vmbalanced", "[options]",
                  "Live-migrate virtual machines from crowded or draining hosts, through libvirt.");
  for (const char* key : {"node-name", "state-dir", "run-dir", "vm-balancing", "vm-host", "vm",
                          "vm-imbalance-seconds", "vm-tunnel", "log-level"})
    options.use(key);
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
  settings.patterns = values_of(options, "vm");
  settings.imbalance = std::chrono::seconds(options.number("vm-imbalance-seconds"));
  settings.tunnel = options.yes("vm-tunnel");
  return settings;
}

}  // namespace drover

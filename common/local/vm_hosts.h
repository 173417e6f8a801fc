// What a node's settings say about whether vmbalanced takes care of its VMs.
#pragma once

#include <algorithm>
#include <locale>
#include <string>
#include <vector>

#include "common/config.h"
#include "common/text.h"

namespace drover {

/// The nodes that `vm-host` names.
inline std::vector<std::string> vm_host_names(const Options& options) {
  std::vector<std::string> names;
  for (std::string& line : split_words(options.text("vm-host"), ";")) {
    for (char& letter : line) letter = std::tolower(letter, std::locale::classic());
    if (const auto words = split_words(line); !words.empty()) names.push_back(words.front());
  }
  return names;
}

/// Also if `vm-host` is missing: any node may have been meant.
inline bool is_vm_host(const Options& options) {
  const std::vector<std::string> hosts = vm_host_names(options);
  return hosts.empty() || std::ranges::count(hosts, options.text("node-name")) > 0;
}

/// Then a drain has to wait for its VMs, too.
inline bool balances_vms(const Options& options) {
  return options.text("vm-balancing") == "on" && is_vm_host(options);
}

}  // namespace drover

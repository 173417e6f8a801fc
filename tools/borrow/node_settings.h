// The drover.conf(5) of a personal node. A later source overrides an earlier one: the user's file
// at home, the user's file on this machine, what Slurm has granted, and the node's own files and
// ports.
#pragma once

#include <chrono>
#include <map>
#include <string>

#include "common/result.h"

namespace drover::borrow {

class NodeSettings {
 public:
  /// Adds the user's file on this machine, and Slurm's grant, to `from_home`.
  static Result<NodeSettings> read(const std::string& from_home);

  void set(const std::string& key, const std::string& value) { values_[key] = value; }
  std::string text() const;
  /// Without what describes one machine.
  std::string text_for_hosts() const { return for_hosts_; }
  std::chrono::seconds lease() const;

 private:
  Status add(const std::string& text, const std::string& name);
  void add_grant();

  std::map<std::string, std::string> values_;
  std::string for_hosts_;
};

/// This machine's, as a node name.
std::string own_node_name();
/// One for a host that is called so, as in ssh://me@ws1.example.org:22.
std::string node_name_for(std::string_view host);

}  // namespace drover::borrow

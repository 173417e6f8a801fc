// What mosctl deploy does for one host: the steps of tools/install/archive/steps.sh there, and the
// changes of the membership list here. Several threads may use it at once.
#pragma once

#include <mutex>
#include <optional>
#include <string>

#include "common/cluster/membership.h"
#include "common/config.h"
#include "tools/mosctl/deploy/archive.h"
#include "tools/mosctl/deploy/root_shell.h"

namespace drover::mosctl {

class Deployment {
 public:
  /// Fails, before any host is touched, if this node could not add and check another.
  static Result<std::unique_ptr<Deployment>> prepare(const Options& options, Console& console);

  /// Installs or upgrades, joins, starts and tries a move. After a failure the host is as it was,
  /// unless the error says otherwise. Returns what was done, in words.
  Result<std::string> install(const std::string& host);
  /// Drains, uninstalls, revokes, and deletes the node's state.
  Result<std::string> remove(const std::string& host);

 private:
  struct Target;

  Deployment(const Options& options, Console& console, Archive archive, RootShell local)
      : options_(options),
        console_(console),
        archive_(std::move(archive)),
        local_(std::move(local)) {}

  Result<RootShell> enter(const std::string& host);
  Status copy_to(Target& target);
  Status bring_up(Target& target);
  Status admit(Target& target, const NodeKeyLine& node);
  Status open_ports(Target& target);
  Status follow_address(Target& target, const Member& member, const NodeKeyLine& node);
  Error undo(Target& target, const Error& why);
  Result<std::string> revoke(const NodeKeyLine& node, const RootShell& shell);
  Result<std::optional<Member>> member_for(const NodeKeyLine& node) const;
  Result<std::string> run_here(const std::vector<std::string>& words);
  Result<std::string> mosctl_here(const std::string& command, const std::string& operand);
  void report_notes(const std::string& host, const std::string& output);

  const Options& options_;
  Console& console_;
  const Archive archive_;
  std::string admin_key_line_;
  Password password_;
  std::mutex local_mutex_;
  RootShell local_;
  std::mutex one_at_a_time_;  // for restarts and drains of nodes that may have jobs
};

}  // namespace drover::mosctl

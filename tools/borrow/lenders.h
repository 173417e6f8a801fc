// The commands by which hosts are borrowed. Each leads to an sh(1) there.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover::borrow {

struct Lender {
  std::string label;
  /// Empty for ssh to the host that the label names.
  std::vector<std::string> command{};

  bool is_ssh() const { return command.empty(); }
};

inline constexpr std::size_t kMostHosts = 1000;

/// Each word may have several hosts, with commas or blanks between them.
Result<std::vector<Lender>> ssh_lenders(const std::vector<std::string>& words);
/// `command` is the user's, for a shell.
Result<Lender> command_lender(const std::string& command);
/// One srun for the other nodes of this process's Slurm job. Nothing if there are none, or if other
/// tasks of its step have them.
std::optional<Lender> allocation_lender();

struct StartedLogin {
  pid_t pid = 0;
  OwnedFd stream, errors;
};

/// Unless it `may_ask` on the terminal, it is in a session of its own.
Result<StartedLogin> start_login(const Lender& lender, bool may_ask);

}  // namespace drover::borrow

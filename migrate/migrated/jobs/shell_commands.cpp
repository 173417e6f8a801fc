#include "migrate/migrated/jobs/shell_commands.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <ranges>

#include "common/shells.h"

namespace drover {

void assign_shell_command(Lineage::Member& child, const Lineage::Member& parent) {
  // A prompt may run dozens of programs.
  constexpr std::size_t kMostCommands = 64;
  JobRoot& shell = *parent.root;
  child.shell_command = parent.shell_command;
  if (!parent.shell_command && parent.pid == shell.pid && !shell.sweep &&
      is_user_shell(parent.command)) {
    child.shell_command =
        std::make_shared<JobRoot>(JobRoot{shell.id, child.pid, shell.uid, parent.command});
    child.shell_command->first_member = child.number;
    ProcessStatus first;
    first.pid = child.pid;
    child.shell_command->usage.begin(first);
    if (shell.commands.size() == kMostCommands) shell.commands.erase(shell.commands.begin());
    shell.commands.push_back(child.shell_command);
  }
  if (child.shell_command) child.shell_command_number = child.shell_command->first_member;
}

void identify_shell_command(Lineage::Member& member) {
  const std::shared_ptr<JobRoot> command = member.shell_command;
  if (!command) return;
  const bool is_first = member.number == command->first_member;
  if (is_first) command->command = member.command;
  if (!is_first && command->group == command->pid) return;
  if (const pid_t group = ::getpgid(member.pid); group > 0) command->group = group;
  std::vector<std::shared_ptr<JobRoot>>& all = member.root->commands;
  const auto pipeline = std::ranges::find(all, command->group, &JobRoot::pid);
  if (!is_first || pipeline == all.end() || *pipeline == command) return;
  member.shell_command = *pipeline;
  member.shell_command_number = member.shell_command->first_member;
  std::erase(all, command);
}

std::shared_ptr<const JobRoot> previous_shell_command(const Lineage::Member& caller) {
  constexpr std::array<std::string_view, 3> kViewers = {"mosstat", "mosps", "mosmon"};
  if (!caller.shell_command) return nullptr;
  const bool has_job_control = caller.shell_command->group == caller.shell_command->pid;
  for (const auto& command : caller.root->commands | std::views::reverse)
    if (command->first_member < caller.shell_command_number &&
        (!has_job_control || command->group == command->pid) &&
        !std::ranges::contains(kViewers, command->command))
      return command;
  return nullptr;
}

}  // namespace drover

#include "tools/mosrun/personal.h"

#include <unistd.h>

#include <filesystem>

#include "common/personal_files.h"
#include "common/text.h"
#include "tools/mosrun/files.h"

namespace drover::mosrun {
namespace {

bool names_cluster(const Options& options) {
  return options.on_command_line("config") || options.on_command_line("run-dir");
}

/// An installed node comes first, and so does a cluster that the Slurm job has borrowed.
bool needs_allocation(const Options& options) {
  if (variable("SLURM_JOB_ID").empty() || names_cluster(options) ||
      !variable(kConfigVariable).empty() || has_installed_node())
    return false;
  const auto running = find_personal_cluster();
  return !running || !running->is_lasting();
}

bool needs_ancestor(const Options& options, pid_t parent) {
  return options.text("run-dir").starts_with(personal_directory() + "/") && yama_scope() > 0 &&
         ::access(parent_socket_path(parent).c_str(), F_OK) != 0;
}

}  // namespace

Status get_parent_if_needed(const Options& options, char** argv) {
  const pid_t parent = parse_number<pid_t>(variable(kParentVariable)).value_or(-1);
  const bool has_hosts = options.given("hosts");
  if (has_hosts && names_cluster(options))
    return invalid_input("--hosts cannot be combined with --config or --run-dir");
  if (parent == ::getppid()) return {};
  const char* const source = has_hosts                         ? "hosts"
                             : needs_allocation(options)       ? "allocation"
                             : needs_ancestor(options, parent) ? "none"
                                                               : nullptr;
  if (source == nullptr) return {};
  const std::string program = std::filesystem::path(own_program()).replace_filename("job-parent");
  std::vector<std::string> words{"mosrun", source, options.text("hosts"), own_program()};
  for (char** word = argv + 1; *word != nullptr; ++word) words.emplace_back(*word);
  ::execv(program.c_str(), exec_pointers(words).data());
  return errno_error(program);
}

}  // namespace drover::mosrun

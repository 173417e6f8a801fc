#include "tools/mosctl/vm_faults.h"

#include <filesystem>

#include "common/local/vm_hosts.h"
#include "common/text.h"
#include "tools/mosctl/deploy/coprocess.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

/// vmbalanced waits half as long for the hosts.
constexpr std::chrono::seconds kVmCheckTimeout{30};

// As for the service, ssh has no terminal on which to ask for a password or about a host's key.
Result<std::string> ask_vmbalanced(const Options& options) {
  std::error_code ignored;
  const std::string program =
      std::filesystem::read_symlink("/proc/self/exe", ignored).replace_filename("vmbalanced");
  std::vector<std::string> words = {program, "--check"};
  for (const std::string key : {"config", "node-name", "state-dir", "vm-balancing", "vm-host"})
    if (options.on_command_line(key)) words.insert(words.end(), {"--" + key, options.text(key)});
  DROVER_TRY(const auto child, Coprocess::start(words, Coprocess::Terminal::kNone));
  const auto deadline = std::chrono::steady_clock::now() + kVmCheckTimeout;
  std::string output;
  for (;;) {
    DROVER_TRY(const std::string more, child->receive(deadline));
    if (more.empty()) break;
    output += more;
  }
  if (child->finish()) return std::string();
  if (output.empty()) return refusal("it failed without a message");
  return output;
}

}  // namespace

std::vector<std::string> vm_faults(const Options& options, const Membership* list) {
  if (options.text("vm-balancing") == "off") return {};
  std::vector<std::string> faults;
  for (const std::string& host : vm_host_names(options))
    if (list != nullptr && list->active(host) == nullptr)
      faults.push_back("vm-host: " + printable(host) + ": not a node of this cluster");
  if (!is_vm_host(options)) return faults;
  if (const auto output = ask_vmbalanced(options))
    for (const std::string& line : split_words(*output, "\n")) faults.push_back(printable(line));
  else
    faults.push_back(output.error().within("vmbalanced --check").message());
  return faults;
}

}  // namespace drover::mosctl

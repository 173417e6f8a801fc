// A bash with root's rights, here or on another host, through the user's own ssh and sudo.
//
// One shell serves all commands for a host, so the user logs in once, and the host notices by the
// end of the shell's input that we have gone.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/result.h"
#include "tools/mosctl/deploy/console.h"
#include "tools/mosctl/deploy/coprocess.h"
#include "tools/shell_text.h"

namespace drover::mosctl {

/// The last one that sshd or sudo has accepted, on any machine; it is tried before the user is
/// asked. Used only while the console is reserved, so that a mistyped one counts against the user
/// on one host alone.
using Password = std::optional<std::string>;

class RootShell {
 public:
  static Result<RootShell> open_local(Console& console, Password& password);
  /// If ssh has questions, it asks them while the console is reserved, through the program
  /// `askpass` (tools/install/ssh-askpass).
  static Result<RootShell> open(const std::string& host, const std::string& askpass,
                                Console& console, Password& password);

  /// Runs a command or function, and returns its output. Errors: kRefused with the last line of the
  /// output if it fails; kUnreachable, from then on, if the shell is lost. With `input`, it runs in
  /// a subshell.
  Result<std::string> run(const std::vector<std::string>& words, std::string_view input = {});

  /// At which its sshd was reached, as it says.
  const std::string& address() const { return address_; }

 private:
  static Result<RootShell> connect(const std::vector<std::string>& words);
  static Result<RootShell> connect_with_questions(const std::string& host,
                                                  const std::string& askpass, Password& password);
  Status greet();
  Status become_root(const std::string& where, Console& console, Password& password);
  /// Sends the parts, and waits for the next notice.
  Result<ShellNotice> exchange(std::initializer_list<std::string_view> parts,
                               std::chrono::seconds patience);

  std::unique_ptr<Coprocess> process_;
  ShellOutput output_;
  std::string address_;
};

}  // namespace drover::mosctl

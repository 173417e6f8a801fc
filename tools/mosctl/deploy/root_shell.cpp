#include "tools/mosctl/deploy/root_shell.h"

#include <fmt/format.h>

#include <cstdlib>
#include <set>

#include "common/foreign_words.h"
#include "common/text.h"

namespace drover::mosctl {
namespace {

constexpr std::chrono::seconds kLoginWithin{120};
/// A drain takes up to 25 minutes (tools/install/drain-node).
constexpr std::chrono::minutes kCommandWithin{30};
constexpr int kMostPasswordTries = 4;

/// A command that prints a notice; the shell expands `what`.
std::string notice_command(std::string_view what) {
  return fmt::format(R"(printf '\n%s\n' "{}{}")", kNoticePrefix, what);
}

}  // namespace

Result<RootShell> RootShell::open_local(Console& console, Password& password) {
  DROVER_TRY(RootShell shell, connect({"bash", "--norc"}));
  DROVER_CHECK(shell.become_root("this machine", console, password));
  return shell;
}

Result<RootShell> RootShell::open(const std::string& host, const std::string& askpass,
                                  Console& console, Password& password) {
  auto shell = connect(ssh_command(host, "bash --norc", false));
  if (!shell && Console::can_ask()) {
    const auto reserved = console.reserve();
    shell = connect_with_questions(host, askpass, password);
  }
  if (shell) DROVER_CHECK(shell->become_root(host, console, password));
  return shell;
}

Result<std::string> RootShell::run(const std::vector<std::string>& words, std::string_view input) {
  if (!process_) return unreachable("the connection was lost");
  std::string command;
  for (const std::string& word : words) command += shell_quoted(word) + " ";
  // Input that the command leaves unread must not reach the shell.
  command = input.empty()
                ? command + "</dev/null"
                : fmt::format("head -c {} | {{ {}; set -- $?; cat >/dev/null; exit $1; }}",
                              input.size(), command);
  // With the braces, a line that is cut short does nothing.
  const std::string line = fmt::format("{{ {}; {}; }}\n", command, notice_command("exit $?"));
  const auto notice = exchange({line, input}, kCommandWithin);
  if (!notice) {
    process_.reset();
    return unreachable(notice.error().message());
  }
  if (notice->what == "exit 0") return notice->output;
  return refusal(notice->output.empty() ? words[0] + " failed"
                                        : plain_words(last_line(notice->output)));
}

Result<RootShell> RootShell::connect(const std::vector<std::string>& words) {
  RootShell shell;
  DROVER_TRY(shell.process_, Coprocess::start(words, Coprocess::Terminal::kNone));
  DROVER_CHECK(shell.greet());
  return shell;
}

Result<RootShell> RootShell::connect_with_questions(const std::string& host,
                                                    const std::string& askpass,
                                                    Password& password) {
  // askpass reads from the same stream as the shell, which is sent nothing before it has spoken.
  std::vector<std::string> words = ssh_command(
      host, fmt::format("echo; echo '{}connected'; exec bash --norc", kNoticePrefix), true);
  // An ssh before 8.4 ignores these, and asks on the terminal.
  if (std::getenv("SSH_ASKPASS_REQUIRE") == nullptr)
    words.insert(words.begin(), {"env", "SSH_ASKPASS=" + askpass, "SSH_ASKPASS_REQUIRE=force"});
  RootShell shell;
  DROVER_TRY(shell.process_, Coprocess::start(words, Coprocess::Terminal::kShared));
  DROVER_TRY(ShellNotice notice, shell.exchange({}, kLoginWithin));
  constexpr std::string_view kLogin = "login ";
  Password attempt = password;
  // A prompt that comes again means a wrong password; a jump host has a prompt of its own.
  std::set<std::string> answered;
  while (notice.what.starts_with(kLogin)) {
    const std::string prompt = notice.what.substr(kLogin.size());
    if (!answered.insert(prompt).second || !attempt) {
      DROVER_TRY(attempt, Console::ask_password(prompt + " "));
    }
    DROVER_TRY(notice, shell.exchange({*attempt, "\n"}, kLoginWithin));
  }
  password = attempt;
  DROVER_CHECK(shell.greet());
  return shell;
}

Status RootShell::greet() {
  DROVER_TRY(const ShellNotice hello,
             exchange({"exec 2>&1; ", notice_command("$SSH_CONNECTION"), "\n"}, kLoginWithin));
  constexpr std::size_t kServerAddress = 2;  // ssh(1), "ENVIRONMENT"
  const std::vector<std::string> fields = split_words(hello.what);
  if (fields.size() > kServerAddress) address_ = fields[kServerAddress];
  return {};
}

Status RootShell::become_root(const std::string& where, Console& console, Password& password) {
  // With -S, sudo prints its prompt on standard error, and only if it wants a password (sudo(8)).
  const std::string as_root = notice_command("root");
  const std::string line =
      fmt::format("if [ $EUID = 0 ]; then {}; else exec sudo -S -p {} bash --norc -c {}; fi\n",
                  as_root, shell_quoted(fmt::format("\n{}password\n", kNoticePrefix)),
                  shell_quoted(as_root + "; exec bash --norc"));
  DROVER_TRY(ShellNotice notice, exchange({line}, kLoginWithin));
  if (notice.what == "root") return {};
  const auto reserved = console.reserve();
  Password attempt = password;
  for (int tries = 0; notice.what == "password" && tries < kMostPasswordTries; ++tries) {
    if (!attempt || tries > 0) {
      DROVER_TRY(attempt, Console::ask_password("Password for sudo on " + where + ": "));
    }
    DROVER_TRY(notice, exchange({*attempt, "\n"}, kLoginWithin));
  }
  if (notice.what != "root") return denied("sudo does not accept the password");
  password = attempt;
  return {};
}

Result<ShellNotice> RootShell::exchange(std::initializer_list<std::string_view> parts,
                                        std::chrono::seconds patience) {
  for (const std::string_view part : parts) DROVER_CHECK(process_->send(part));
  const auto deadline = std::chrono::steady_clock::now() + patience;
  for (;;) {
    if (auto notice = output_.take_notice()) return *std::move(notice);
    DROVER_TRY(const std::string bytes, process_->receive(deadline));
    if (bytes.empty()) break;
    DROVER_CHECK(output_.append(bytes));
  }
  const std::string why = plain_words(last_line(output_.rest()));
  return unreachable(why.empty() ? "the connection was lost" : why);
}

}  // namespace drover::mosctl

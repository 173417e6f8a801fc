#include "tools/mosctl/deploy/console.h"

#include <fcntl.h>
#include <termios.h>

#include <array>
#include <cstdio>

#include "common/foreign_words.h"
#include "common/owned_fd.h"
#include "tools/terminal_text.h"

namespace drover::mosctl {
namespace {

OwnedFd open_terminal() { return OwnedFd(::open("/dev/tty", O_RDWR | O_CLOEXEC)); }

}  // namespace

void Console::report(const std::string& host, std::string_view text) {
  const auto reserved = reserve();
  std::puts(printable(host + ": " + plain_words(text)).c_str());
  std::fflush(stdout);
}

void Console::report_error(const std::string& host, const Error& error) {
  const auto reserved = reserve();
  print_error("mosctl", error.within(host));
}

bool Console::can_ask() { return open_terminal().valid(); }

Result<std::string> Console::ask_password(const std::string& prompt) {
  const OwnedFd terminal = open_terminal();
  termios modes{};
  if (::tcgetattr(terminal.get(), &modes) < 0)
    return denied("sudo wants a password, and there is no terminal to ask for it");
  termios silent = modes;
  silent.c_lflag = (modes.c_lflag & ~ECHO) | ECHONL | ICANON;
  ::tcsetattr(terminal.get(), TCSAFLUSH, &silent);
  ::dprintf(terminal.get(), "%s", printable(prompt).c_str());
  std::array<char, 4096> line{};  // the longest of a terminal (termios(3))
  const ssize_t size = ::read(terminal.get(), line.data(), line.size());
  ::tcsetattr(terminal.get(), TCSANOW, &modes);
  if (size <= 0 || line.at(size - 1) != '\n') return denied("no password was given");
  return std::string(line.data(), size - 1);
}

}  // namespace drover::mosctl

// The text that goes to a shell on another host, and the text that comes back.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/result.h"

namespace drover {

/// As one word of sh(1), whatever it contains except NUL.
std::string shell_quoted(std::string_view text);

/// Refuses what ssh would take for an option, or would pass to a ProxyCommand's shell as code.
Status check_ssh_destination(const std::string& host);

/// The user's own ssh, which runs `command` there. `may_ask`: for a password or a host key.
std::vector<std::string> ssh_command(const std::string& host, const std::string& command,
                                     bool may_ask);

/// A line that begins with this is a notice from our own commands; the rest of it says what.
inline constexpr std::string_view kNoticePrefix = "@drover ";

struct ShellNotice {
  std::string what;
  std::string output;  ///< all since the previous notice, without blanks at its ends
};

/// Finds the notices among all else that ssh, login scripts, sudo and commands print.
class ShellOutput {
 public:
  static constexpr std::size_t kMostBytes = 1 << 20;

  /// Fails if more than kMostBytes have not been taken.
  Status append(std::string_view bytes);
  std::optional<ShellNotice> take_notice();
  /// What has come since the last notice.
  const std::string& rest() const { return text_; }

 private:
  std::string text_;
  std::size_t line_ = 0;      // where the unfinished line begins
  std::size_t searched_ = 0;  // for its end
};

/// The last one that is not empty.
std::string last_line(std::string_view output);

}  // namespace drover

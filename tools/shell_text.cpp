#include "tools/shell_text.h"

#include <algorithm>
#include <cctype>

#include "common/text.h"

namespace drover {
namespace {

constexpr std::string_view kShellBlanks = " \t\r\n";
constexpr std::size_t kLongestDestination = 512;

}  // namespace

std::string shell_quoted(std::string_view text) {
  std::string word = "'";
  for (const char one : text) word += one == '\'' ? "'\\''" : std::string(1, one);
  return word + "'";
}

Status check_ssh_destination(const std::string& host) {
  const auto is_inert = [](unsigned char one) {
    return std::isalnum(one) != 0 || one >= 0x80 ||
           std::string_view("._-@:/%+[]").find(one) != std::string_view::npos;
  };
  if (host.size() > kLongestDestination)
    return invalid_input("a host name has more than " + std::to_string(kLongestDestination) +
                         " bytes");
  if (host.empty() || host.starts_with('-') || host.find("@-") != std::string::npos ||
      !std::ranges::all_of(host, is_inert))
    return invalid_input("'" + host + "': not a host: use [USER@]HOST or ssh://[USER@]HOST[:PORT]");
  return {};
}

std::vector<std::string> ssh_command(const std::string& host, const std::string& command,
                                     bool may_ask) {
  // A master connection that ssh left behind would keep our streams open.
  std::vector<std::string> words = split_words(
      "ssh -T -x -oConnectTimeout=15 -oServerAliveInterval=15 -oControlMaster=no "
      "-oRemoteCommand=none -oClearAllForwardings=yes");
  if (!may_ask) words.emplace_back("-oBatchMode=yes");
  words.insert(words.end(), {"--", host, command});
  return words;
}

Status ShellOutput::append(std::string_view bytes) {
  if (text_.size() + bytes.size() > kMostBytes) return malformed("its shell prints too much");
  text_ += bytes;
  return {};
}

std::optional<ShellNotice> ShellOutput::take_notice() {
  const std::string_view text = text_;
  for (std::size_t end = 0; (end = text.find('\n', searched_)) != std::string_view::npos;) {
    const std::string_view line = text.substr(line_, end - line_);
    if (line.starts_with(kNoticePrefix)) {
      ShellNotice notice{std::string(trimmed(line.substr(kNoticePrefix.size()), kShellBlanks)),
                         std::string(trimmed(text.substr(0, line_), kShellBlanks))};
      text_.erase(0, end + 1);
      line_ = searched_ = 0;
      return notice;
    }
    line_ = searched_ = end + 1;
  }
  searched_ = text.size();
  return std::nullopt;
}

std::string last_line(std::string_view output) {
  output = trimmed(output, kShellBlanks);
  return std::string(output.substr(output.find_last_of('\n') + 1));
}

}  // namespace drover

#include "tools/mosrun/command_reader.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <string_view>
#include <utility>

#include "common/foreign_words.h"
#include "tools/mosrun/files.h"

namespace drover::mosrun {
namespace {

constexpr std::size_t kReadAtOnce = 16384;
constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";

Result<OwnedFd> private_copy(const OwnedFd& file, Extent extent) {
  DROVER_TRY(OwnedFd copy, scratch_file());
  DROVER_CHECK(copy_extent(file, extent, copy.get(), "copy"));
  return copy;
}

}  // namespace

Result<CommandReader> CommandReader::open(const std::string& path,
                                          const std::function<Status(const FileCommand&)>& visit) {
  const std::string name = path == "-" ? "standard input" : plain_words(path);
  OwnedFd file(path == "-" ? ::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1)
                           : ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOCTTY));
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) < 0) return errno_error(name);
  if (S_ISDIR(status.st_mode)) return Error{EISDIR, name};
  CommandReader reader(std::move(file), name);
  if (!S_ISREG(status.st_mode)) return reader;
  if (status.st_size > kLargestFile)
    return invalid_input(fmt::format("{}: larger than {} MB", name, kLargestFile / 1'000'000));
  off_t start = ::lseek(reader.fd(), 0, SEEK_CUR);
  DROVER_CHECK(reader.check(visit));
  const off_t end = ::lseek(reader.fd(), 0, SEEK_CUR);
  file = std::move(reader.file_);
  // A full /tmp is no reason not to run them.
  if (auto copy = private_copy(file, {start, end - start})) {
    file = *std::move(copy);
    start = 0;
  }
  if (::lseek(file.get(), start, SEEK_SET) < 0) return errno_error(name);
  CommandReader again(std::move(file), name);
  again.checked_ = true;
  return again;
}

Status CommandReader::check(const std::function<Status(const FileCommand&)>& visit) {
  while (!at_end()) {
    DROVER_TRY(const auto command, next());
    DROVER_CHECK(command ? visit(*command) : read_more());
  }
  return {};
}

Status CommandReader::read_more() {
  if (ended_) return {};
  buffer_.erase(0, std::exchange(taken_, 0));
  const std::size_t before = buffer_.size();
  buffer_.resize(before + kReadAtOnce);
  const ssize_t got = ::read(file_.get(), buffer_.data() + before, kReadAtOnce);
  const int code = errno;
  buffer_.resize(before + static_cast<std::size_t>(std::max<ssize_t>(got, 0)));
  if (got < 0 && code != EINTR && code != EAGAIN) return Error{code, name_};
  ended_ = got == 0;
  return {};
}

Result<std::optional<FileCommand>> CommandReader::next() {
  while (true) {
    DROVER_TRY(auto text, next_line());
    if (!text) return std::optional<FileCommand>();
    if (line_ == 1 && text->starts_with(kByteOrderMark)) text->erase(0, kByteOrderMark.size());
    const std::size_t start = text->find_first_not_of(" \t\r");
    if (start != std::string::npos && (*text)[start] != '#')
      return std::optional<FileCommand>({line_, *std::move(text)});
  }
}

Result<std::optional<std::string>> CommandReader::next_line() {
  const std::string_view rest = std::string_view(buffer_).substr(taken_);
  // A CR inside a line of an ordinary file belongs to its command.
  if (line_end_ == 0 && rest.find('\n') != std::string_view::npos) line_end_ = '\n';
  if (line_end_ == 0 && (ended_ || rest.size() > kLongestLine)) line_end_ = '\r';
  const std::size_t end = line_end_ == 0 ? std::string_view::npos : rest.find(line_end_);
  std::string_view text = rest.substr(0, end);
  if (text.find('\0') != std::string_view::npos)
    return invalid_input(
        fmt::format("{}: line {}: contains a NUL byte: not a UTF-8 text file", name_, line_ + 1));
  if (text.size() > kLongestLine)
    return invalid_input(
        fmt::format("{}: line {}: longer than {} bytes", name_, line_ + 1, kLongestLine));
  if (end == std::string_view::npos && (!ended_ || rest.empty()))
    return std::optional<std::string>();
  taken_ += std::min(text.size() + 1, rest.size());
  ++line_;
  if (text.ends_with('\r')) text.remove_suffix(1);
  return std::optional<std::string>(text);
}

}  // namespace drover::mosrun

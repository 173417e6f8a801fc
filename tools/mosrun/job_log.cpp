#include "tools/mosrun/job_log.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <optional>
#include <string_view>
#include <vector>

#include "common/foreign_words.h"
#include "common/text.h"
#include "tools/mosrun/files.h"

namespace drover::mosrun {
namespace {

constexpr std::string_view kLogHeader =
    "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n";
constexpr std::size_t kLongestEntry = CommandReader::kLongestLine + 1000;

/// Without what an editor on Windows adds: a byte order mark, and a CR.
std::string_view bare_row(std::string_view row) {
  constexpr std::string_view kMark = "\xEF\xBB\xBF";
  if (row.starts_with(kMark)) row.remove_prefix(kMark.size());
  if (row.ends_with('\r')) row.remove_suffix(1);
  return row;
}

bool is_header_or_blank(std::string_view row) {
  return row.starts_with("Seq\t") || row.find_first_not_of(" \t") == std::string_view::npos;
}

std::optional<DoneCommands::Entry> parse_entry(std::string_view row, Resume resume,
                                               bool has_newline) {
  enum Column { kSeq = 0, kExitValue = 6, kSignal = 7, kBeforeCommand = 8 };
  std::array<std::string_view, kBeforeCommand> fields;
  for (std::string_view& field : fields) {
    const std::size_t tab = row.find('\t');
    if (tab == std::string_view::npos) return std::nullopt;
    field = row.substr(0, tab);
    row.remove_prefix(tab + 1);
  }
  const auto line = parse_number(fields[kSeq]);
  if (!line) return std::nullopt;
  const bool succeeded = fields[kExitValue] == "0" && fields[kSignal] == "0";
  const bool is_done = succeeded || (resume == Resume::kUnfinished && fields[kExitValue] != "-1");
  return DoneCommands::Entry(*line, row, is_done, has_newline);
}

}  // namespace

Result<JobLog> JobLog::open(const std::string& name, Resume resume) {
  const bool appends = name.starts_with('+');
  const std::string path = name.substr(appends ? 1 : 0);
  const int access = resume == Resume::kNo && !appends ? O_WRONLY : O_RDWR;
  OwnedFd file(::open(path.c_str(), access | O_CREAT | O_APPEND | O_CLOEXEC | O_NOCTTY, 0666));
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) < 0) return errno_error(plain_words(path));
  JobLog log(std::move(file), plain_words(path));
  log.regular_ = S_ISREG(status.st_mode);
  if (!log.regular_ && resume != Resume::kNo)
    return invalid_input(log.name_ + ": cannot resume: not a regular file");
  if (!log.regular_) return log;
  struct flock lock {};
  lock.l_type = F_WRLCK;
  if (::fcntl(log.file_.get(), F_SETLK, &lock) < 0 && (errno == EAGAIN || errno == EACCES))
    return refusal(log.name_ + ": in use by another mosrun");
  if (resume != Resume::kNo || appends) DROVER_CHECK(log.read_done(resume));
  return log;
}

Status JobLog::begin() {
  if (regular_ && ::ftruncate(file_.get(), kept_) < 0) return errno_error(name_);
  if (lacks_newline_) return write_whole(file_.get(), "\n", name_);
  return kept_ == 0 ? write_whole(file_.get(), kLogHeader, name_) : Status();
}

bool JobLog::is_file(const std::string& path) const {
  struct stat own {};
  struct stat other {};
  const int found = path == "-" ? ::fstat(STDIN_FILENO, &other) : ::stat(path.c_str(), &other);
  return regular_ && found == 0 && ::fstat(file_.get(), &own) == 0 && own.st_dev == other.st_dev &&
         own.st_ino == other.st_ino;
}

Status JobLog::add(const Outcome& outcome) {
  const bool lost = outcome.kind == Outcome::Kind::kLost;
  const std::string& host = lost ? outcome.lost_on : outcome.ran_on;
  // One that was told to end has failed, however it has answered that.
  const bool was_stopped = !lost && outcome.kind != Outcome::Kind::kFinished;
  const int status = was_stopped ? SIGTERM : outcome.wait_status;
  const int exit_value = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
  const std::chrono::duration<double> began = outcome.began.time_since_epoch();
  return write_whole(file_.get(),
                     fmt::format("{}\t{}\t{:.3f}\t{:10.3f}\t0\t{}\t{}\t{}\t{}\n",
                                 outcome.command.line, host.empty() ? ":" : host, began.count(),
                                 outcome.took.count(), outcome.output_bytes, lost ? -1 : exit_value,
                                 WIFSIGNALED(status) ? WTERMSIG(status) : 0, outcome.command.text),
                     name_);
}

/// A last line without its newline counts if it has all columns, as after an editor. Otherwise it
/// was cut off by a crash or a full disk, and is dropped.
Status JobLog::read_done(Resume resume) {
  std::vector<DoneCommands::Entry> entries;
  std::size_t rows = 0;
  std::string pending;
  std::array<char, 16384> buffer{};
  for (ssize_t got = 0; (got = ::read(file_.get(), buffer.data(), buffer.size())) != 0;) {
    if (got < 0) return errno_error(name_);
    pending.append(buffer.data(), static_cast<std::size_t>(got));
    std::size_t start = 0;
    for (std::size_t end = 0; (end = pending.find('\n', start)) != std::string::npos;) {
      const std::string_view row = bare_row(std::string_view(pending).substr(start, end - start));
      start = end + 1;
      ++rows;
      if (is_header_or_blank(row)) continue;
      const auto entry = parse_entry(row, resume, /*has_newline=*/true);
      if (!entry) return invalid_input(fmt::format("{}: line {}: not a job log", name_, rows));
      entries.push_back(*entry);
    }
    kept_ += static_cast<off_t>(start);
    pending.erase(0, start);
    if (pending.size() > kLongestEntry) return invalid_input(name_ + ": not a job log");
  }
  if (const auto last = parse_entry(bare_row(pending), resume, /*has_newline=*/false)) {
    entries.push_back(*last);
    kept_ += static_cast<off_t>(pending.size());
    lacks_newline_ = true;
  }
  if (kept_ == 0 && !kLogHeader.starts_with(bare_row(pending)))
    return invalid_input(name_ + ": not a job log");
  if (resume != Resume::kNo) done_ = DoneCommands(std::move(entries));
  return {};
}

}  // namespace drover::mosrun

#include "migrate/checkpoint/file_rollback.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "migrate/checkpoint/file_contents.h"
#include "migrate/checkpoint/survey.h"

namespace drover::checkpoint {
namespace {

Status make_parents(const std::string& path) {
  std::error_code error;
  const std::filesystem::path parent = std::filesystem::path(path).parent_path();
  std::filesystem::create_directories(parent, error);
  return error ? Error{error.value(), parent} : Status{};
}

/// Whether the file begins with what it held at the checkpoint.
Result<bool> has_prefix(const JobFile& file, const struct stat& now) {
  if (static_cast<std::uint64_t>(now.st_size) < file.size()) return false;
  if (file.sha256().empty()) return in_ns(now.st_mtim) == file.modified_ns();
  DROVER_TRY(const NamedFile opened, NamedFile::open(file.path(), O_RDONLY));
  DROVER_TRY(const std::string digest, digest_of_prefix(opened, file.size()));
  return digest == file.sha256();
}

}  // namespace

Result<FileRollback> FileRollback::plan(const Checkpoint& checkpoint) {
  FileRollback rollback(checkpoint);
  for (const JobFile& file : checkpoint.manifest.files()) {
    DROVER_TRY(const Action action, action_for(file));
    if (action != Action::kNone) rollback.steps_.push_back({&file, action});
  }
  std::map<std::string, FileUse> changed;
  for (const Step& step : rollback.steps_) changed[step.file->path()].written = true;
  if (const auto shared = shared_with_others(::getpid(), changed); !shared.empty())
    return refusal(*shared.begin() +
                   " has changed since the checkpoint, and another process is writing it");
  return rollback;
}

Result<FileRollback::Action> FileRollback::action_for(const JobFile& file) {
  const Error changed = refusal(file.path() + " has changed since the checkpoint");
  struct stat now {};
  if (::stat(file.path().c_str(), &now) < 0) {
    const bool can_be_made =
        file.kind() == JobFile::FIFO || (!file.copy().empty() && !file.shared());
    if (errno == ENOENT && can_be_made) return Action::kCreate;
    return errno_error(file.path());
  }
  const bool is_same_kind = file.kind() == JobFile::FIFO        ? S_ISFIFO(now.st_mode)
                            : file.kind() == JobFile::DIRECTORY ? S_ISDIR(now.st_mode)
                                                                : S_ISREG(now.st_mode);
  if (!is_same_kind) return changed;
  if (file.kind() != JobFile::REGULAR) return Action::kNone;
  DROVER_TRY(const bool begins_alike, has_prefix(file, now));
  if (begins_alike && static_cast<std::uint64_t>(now.st_size) == file.size()) return Action::kNone;
  if (!file.written() || file.shared() || (!begins_alike && file.copy().empty())) return changed;
  if (::access(file.path().c_str(), W_OK) < 0) return errno_error(file.path());
  return begins_alike ? Action::kCutBack : Action::kReplace;
}

bool FileRollback::keeps_something() const {
  return std::ranges::any_of(steps_, [](const Step& s) { return s.action != Action::kCreate; });
}

Status FileRollback::apply(const std::string& kept) const {
  if (keeps_something()) {
    if (::mkdir(kept.c_str(), 0700) < 0) return errno_error(kept);
    for (const Step& step : steps_) {
      Status saved = keep(step, kept);
      if (saved) continue;
      std::error_code ignored;
      std::filesystem::remove_all(kept, ignored);
      return saved;
    }
  }
  for (const Step& step : steps_) DROVER_CHECK(change(step));
  return {};
}

Status FileRollback::keep(const Step& step, const std::string& kept) {
  if (step.action == Action::kCreate) return {};
  const bool is_cut = step.action == Action::kCutBack;
  const std::string path = kept + step.file->path() + (is_cut ? ".tail" : "");
  DROVER_CHECK(make_parents(path));
  DROVER_TRY(const NamedFile from, NamedFile::open(step.file->path(), O_RDONLY));
  DROVER_TRY(const NamedFile to, NamedFile::open(path, O_WRONLY | O_CREAT | O_EXCL));
  DROVER_CHECK(copy_rest(from, is_cut ? step.file->size() : 0, to));
  return to.sync();
}

// In place: the file may have other names, or be mosrun's standard output.
Status FileRollback::change(const Step& step) const {
  const JobFile& file = *step.file;
  if (step.action == Action::kCutBack) {
    const bool is_cut = ::truncate(file.path().c_str(), static_cast<off_t>(file.size())) == 0;
    return is_cut ? Status{} : errno_error(file.path());
  }
  DROVER_CHECK(make_parents(file.path()));
  if (file.kind() == JobFile::FIFO)
    return ::mkfifo(file.path().c_str(), file.mode()) == 0 ? Status{} : errno_error(file.path());
  DROVER_TRY(const NamedFile copy,
             NamedFile::open(checkpoint_->path + "/" + file.copy(), O_RDONLY));
  // In /tmp another user may have taken the name since the plan was made.
  const int how = step.action == Action::kCreate ? O_CREAT | O_EXCL : O_TRUNC;
  DROVER_TRY(const NamedFile to, NamedFile::open(file.path(), O_WRONLY | how, file.mode()));
  Status copied = copy_rest(copy, 0, to);
  if (!copied && step.action == Action::kCreate) ::unlink(file.path().c_str());
  return copied;
}

}  // namespace drover::checkpoint

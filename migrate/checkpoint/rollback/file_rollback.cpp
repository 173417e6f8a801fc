#include "migrate/checkpoint/rollback/file_rollback.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>

#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {
namespace {

using StepAction = RollbackStep::Action;

Status outcome_for(const std::string& path, int result) {
  return result == 0 ? Status{} : errno_error(path);
}

Status make_parents(const std::string& path) {
  std::error_code error;
  std::filesystem::create_directories(parent_path(path), error);
  return error ? Error{error.value(), parent_path(path)} : Status{};
}

bool loses_something(const RollbackStep& step) {
  return step.action == StepAction::kRemove || step.action == StepAction::kCutBack ||
         step.action == StepAction::kOverwrite;
}

Status copy_by_name(const std::string& from, std::uint64_t offset, const std::string& to, int how) {
  DROVER_TRY(const NamedFile source, NamedFile::open(from, O_RDONLY));
  DROVER_TRY(const NamedFile target, NamedFile::open(to, O_WRONLY | how));
  Status copied = copy_rest(source, offset, target);
  if (!copied && (how & O_EXCL) != 0) ::unlink(to.c_str());
  return copied;
}

// A file with another name may yet be changed under that.
Status keep_replaced(const RollbackStep& step, const std::string& kept) {
  const bool is_cut = step.action == StepAction::kCutBack;
  std::string name = step.path;
  while (is_cut && ::access(name.c_str(), F_OK) == 0) name += ".tail";
  const std::string path = kept + name;
  DROVER_CHECK(make_parents(path));
  if (step.action == StepAction::kRemove) {
    struct stat status {};
    DROVER_CHECK(outcome_for(step.path, ::lstat(step.path.c_str(), &status)));
    if (S_ISLNK(status.st_mode))
      return outcome_for(path, ::symlink(link_target(step.path).c_str(), path.c_str()));
    if (!S_ISREG(status.st_mode)) return {};
    if (status.st_nlink == 1 && ::link(step.path.c_str(), path.c_str()) == 0) return {};
  }
  return copy_by_name(step.path, is_cut ? step.then->size() : 0, path, O_CREAT | O_EXCL);
}

Status keep_all_replaced(const RollbackPlan& plan, const std::string& kept) {
  for (const RollbackStep& step : plan.steps)
    if (loses_something(step)) DROVER_CHECK(keep_replaced(step, kept));
  DROVER_TRY(const NamedFile directory, NamedFile::open(kept, O_RDONLY));
  return outcome_for(kept, ::syncfs(directory.fd.get()));
}

/// make(1) goes by the time. Of another user's file neither can be set, nor has the job done so.
void set_attributes(const JobFile& file) {
  constexpr std::int64_t kSecond = 1'000'000'000;
  const char* const path = file.path().c_str();
  struct stat now {};
  if (file.kind() == JobFile::SYMLINK || ::stat(path, &now) < 0) return;
  const mode_t mode = file.mode() | (S_ISDIR(now.st_mode) ? S_IRWXU : 0);
  if ((now.st_mode & ACCESSPERMS) != mode) ::chmod(path, mode | (now.st_mode & S_ISGID));
  const std::array<timespec, 2> times = {
      {{0, UTIME_OMIT}, {file.modified_ns() / kSecond, file.modified_ns() % kSecond}}};
  if (in_ns(now.st_mtim) != file.modified_ns()) ::utimensat(AT_FDCWD, path, times.data(), 0);
}

// In /tmp another user may have taken the name since the plan was made.
Status create_as_it_was(const JobFile& file, const std::string& copy) {
  const char* const path = file.path().c_str();
  DROVER_CHECK(make_parents(path));
  if (file.kind() == JobFile::REGULAR) return copy_by_name(copy, 0, path, O_CREAT | O_EXCL);
  if (file.kind() == JobFile::FIFO) return outcome_for(path, ::mkfifo(path, file.mode()));
  if (file.kind() == JobFile::SYMLINK)
    return outcome_for(path, ::symlink(file.target().c_str(), path));
  struct stat status {};
  const bool is_made =
      ::lstat(path, &status) == 0 && S_ISDIR(status.st_mode) && status.st_uid == ::geteuid();
  return is_made ? Status{} : outcome_for(path, ::mkdir(path, S_IRWXU));
}

Status restore_contents(const RollbackStep& step, const Checkpoint& checkpoint) {
  const JobFile& file = *step.then;
  const std::string copy = child_path(checkpoint.path, file.copy());
  if (step.action == StepAction::kCreate) return create_as_it_was(file, copy);
  if (step.action == StepAction::kOverwrite) return copy_by_name(copy, 0, step.path, O_TRUNC);
  if (step.action != StepAction::kCutBack) return {};
  return outcome_for(step.path, ::truncate(step.path.c_str(), static_cast<off_t>(file.size())));
}

}  // namespace

bool keeps_something(const RollbackPlan& plan) {
  return std::ranges::any_of(plan.steps, loses_something);
}

Status roll_back_files(const Checkpoint& checkpoint, const RollbackPlan& plan,
                       const std::string& kept) {
  if (keeps_something(plan)) {
    DROVER_CHECK(outcome_for(kept, ::mkdir(kept.c_str(), 0700)));
    if (Status saved = keep_all_replaced(plan, kept); !saved) {
      std::error_code ignored;
      std::filesystem::remove_all(kept, ignored);
      return saved;
    }
  }
  for (const RollbackStep& step : plan.steps) {
    if (step.action != StepAction::kMoveBack) continue;
    DROVER_CHECK(make_parents(step.path));
    DROVER_CHECK(outcome_for(step.path, ::rename(step.source.c_str(), step.path.c_str())));
  }
  // A directory stays if others have put something into it.
  for (auto step = plan.steps.rbegin(); step != plan.steps.rend(); ++step)
    if (step->action == StepAction::kRemove && ::remove(step->path.c_str()) < 0 &&
        errno != ENOTEMPTY)
      return errno_error(step->path);
  for (const RollbackStep& step : plan.steps) {
    if (step.action == StepAction::kRemove) continue;
    Status restored = restore_contents(step, checkpoint);
    // Also after an error, or the next plan would take our change for another process's.
    if (restored || step.action != StepAction::kCreate) set_attributes(*step.then);
    if (!restored) return restored;
  }
  return {};
}

Result<std::map<std::string, std::string>> provide_programs(const Checkpoint& checkpoint,
                                                            const RollbackPlan& plan) {
  std::map<std::string, std::string> paths;
  for (const JobFile* const file : plan.upgraded) {
    const std::string& path = paths[file->path()] =
        fmt::format("{}/checkpoint.programs/{}{}", parent_path(checkpoint.path), checkpoint.number,
                    file->path());
    DROVER_CHECK(make_parents(path));
    ::unlink(path.c_str());
    DROVER_CHECK(
        copy_by_name(child_path(checkpoint.path, file->copy()), 0, path, O_CREAT | O_EXCL));
    DROVER_CHECK(outcome_for(path, ::chmod(path.c_str(), S_IRUSR | S_IXUSR)));
    if (::access(path.c_str(), X_OK) < 0)
      return refusal(file->path() + " has changed, and its copy cannot be executed as " + path);
  }
  return paths;
}

}  // namespace drover::checkpoint

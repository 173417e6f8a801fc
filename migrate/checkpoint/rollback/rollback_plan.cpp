#include "migrate/checkpoint/rollback/rollback_plan.h"

#include <fcntl.h>
#include <unistd.h>

#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/rollback/authorship.h"
#include "migrate/checkpoint/store/closed_files.h"

namespace drover::checkpoint {
namespace {

enum class Likeness : std::uint8_t { kSame, kExtended, kOverwritten, kOther, kMissing };

Likeness compare_contents(const FileHistory& file) {
  const JobFile& then = *file.then;
  const auto size = static_cast<std::uint64_t>(file.now.st_size);
  const bool looks_alike = size == then.size() && in_ns(file.now.st_mtim) == then.modified_ns();
  if (then.sha256().empty() || size < then.size())
    return looks_alike && !file.logged.written ? Likeness::kSame : Likeness::kOverwritten;
  if (looks_alike && then.closed() && then.copy().empty() && !file.logged.by_job &&
      in_ns(file.now.st_ctim) == then.changed_ns())
    return Likeness::kSame;
  const auto opened = NamedFile::open(file.path, O_RDONLY);
  const auto digest = opened ? digest_of_prefix(*opened, then.size()) : opened.error();
  if (!digest || *digest != then.sha256()) return Likeness::kOverwritten;
  return size == then.size() ? Likeness::kSame : Likeness::kExtended;
}

Likeness compare_with_then(const FileHistory& file) {
  if (!file.exists) return Likeness::kMissing;
  const JobFile::Kind kind = file.then->kind();
  if (kind != kind_of_mode(file.now.st_mode) ||
      (kind == JobFile::SYMLINK && link_target(file.path) != file.then->target()))
    return Likeness::kOther;
  return kind == JobFile::REGULAR ? compare_contents(file) : Likeness::kSame;
}

/// On overlayfs a directory has another inode number after each mount.
bool is_another_directory(const FileHistory& file) {
  const JobFile& then = *file.then;
  return then.listed() && file.now.st_ino != then.inode() &&
         (then.born_ns() == 0 || birth_ns(file.path) != then.born_ns());
}

bool can_be_created(const JobFile& file) {
  return file.kind() == JobFile::REGULAR ? !file.copy().empty() : file.kind() != JobFile::OTHER;
}

/// Whether we may create and remove that name, and the directories that it lacks.
bool may_change_name(const std::string& path) {
  const std::string directory = parent_path(path);
  return ::access(directory.c_str(), W_OK) == 0 ||
         ((errno == ENOENT || errno == ENOTDIR) && may_change_name(directory));
}

class RollbackPlanner {
 public:
  RollbackPlanner(const Manifest& manifest, const Changes& changes, ServerClocks& clocks,
                  std::int64_t boot_ns)
      : manifest_(manifest),
        changes_(changes),
        clocks_(clocks),
        authorship_(manifest, changes, clocks, boot_ns) {}

  RollbackPlan run();

 private:
  using Action = RollbackStep::Action;

  FileHistory history_of(const std::string& path) const;
  void add_entries(const std::string& directory);
  void plan_known(const FileHistory& file);
  void plan_changed_by_others(const FileHistory& file, Likeness likeness);
  void put_back(const FileHistory& file, Likeness likeness);
  void plan_new(const FileHistory& file);
  bool was_absent(const std::string& path) const;
  void find_renamed();
  void check_writers();
  void add_step(Action action, const FileHistory& file);
  void leave(const FileHistory& file);
  void object(const FileHistory& file, const std::string& why);

  const Manifest& manifest_;
  const Changes& changes_;
  ServerClocks& clocks_;
  const Authorship authorship_;
  std::map<std::string, const JobFile*> paths_;  // to look at; entries are added on the way
  std::set<std::string> jobs_directories_;       // FileHistory::is_in_jobs_directory
  std::set<std::string> emptied_;                // temporary directories that are made again
  std::vector<FileHistory> without_copy_;        // and missing
  std::map<std::string, std::string> obstacles_;
  RollbackPlan plan_;
};

RollbackPlan RollbackPlanner::run() {
  for (const JobFile& file : manifest_.files()) {
    paths_[file.path()] = &file;
    const bool is_watched = file.kind() == JobFile::DIRECTORY && (file.listed() || !file.closed());
    *(is_watched ? plan_.next_log.add_directories() : plan_.next_log.add_files()) = file.path();
  }
  for (const std::string& path : changes_.outputs) plan_.next_log.add_outputs(path);
  for (const auto& [path, logged] : changes_.paths)
    if (logged.by_job) paths_.try_emplace(path);
  for (const auto& [path, then] : paths_) {
    if (changes_.outputs.contains(path)) continue;
    if (then != nullptr && !then->outside()) plan_known(history_of(path));
    if (then == nullptr && !is_checkpoint_entry(path) && !is_silly_renamed(path))
      plan_new(history_of(path));
  }
  find_renamed();
  check_writers();
  if (authorship_.is_log_broken())
    plan_.obstacles.emplace_back("not all of the job's changes to files were recorded");
  for (const auto& [path, why] : obstacles_) plan_.obstacles.push_back(path + why);
  return std::move(plan_);
}

// On another node a link may lead to what the job had open.
FileHistory RollbackPlanner::history_of(const std::string& path) const {
  FileHistory file{path, paths_.at(path)};
  if (const auto logged = changes_.paths.find(path); logged != changes_.paths.end())
    file.logged = logged->second;
  const bool follows = file.then != nullptr && !file.then->closed() && !file.logged.is_renamed();
  file.exists = (follows ? ::stat(path.c_str(), &file.now) : ::lstat(path.c_str(), &file.now)) == 0;
  file.is_in_jobs_directory = jobs_directories_.contains(parent_path(path));
  // What is behind a link that the job has put in a directory's place is another file.
  for (std::string above = parent_path(path); above != "/" && jobs_directories_.contains(above);
       above = parent_path(above))
    if (!link_target(above).empty()) file.exists = false;
  return file;
}

void RollbackPlanner::add_entries(const std::string& directory) {
  for (const std::string& path : list_directory(directory).value_or(std::vector<std::string>()))
    paths_.try_emplace(path);
}

void RollbackPlanner::plan_known(const FileHistory& file) {
  const JobFile& then = *file.then;
  const Likeness likeness = compare_with_then(file);
  const Author author = authorship_.of(file);
  const bool is_by_job = author == Author::kJob || author == Author::kBoth;
  const bool is_logged = file.logged.by_job || file.is_in_jobs_directory;
  const bool is_directory = file.exists && S_ISDIR(file.now.st_mode);
  const bool is_replaced =
      is_by_job && (is_logged || likeness != Likeness::kSame || is_another_directory(file));
  // What is a file at both times may have been a directory between them.
  if (is_replaced) {
    if (then.kind() == JobFile::DIRECTORY && !then.listed())
      return object(file, " was moved or removed by the job, and the checkpoint has no copy");
    jobs_directories_.insert(file.path);
  }
  if (is_directory && (is_replaced || (then.listed() && authorship_.has_gap(file.path))))
    add_entries(file.path);
  if (likeness == Likeness::kSame) {
    if (author == Author::kJob && then.kind() == JobFile::REGULAR &&
        (is_logged || authorship_.may_be_unlogged(file)))
      add_step(Action::kSetAttributes, file);
    return;
  }
  // The job will append behind what others have.
  if (likeness == Likeness::kExtended && then.appended() && author == Author::kBoth &&
      !file.logged.written && !file.logged.is_renamed() && !authorship_.may_be_unlogged(file))
    return leave(file);
  if (author == Author::kUnknown && then.closed())
    return object(file, " has changed since the checkpoint, perhaps by the job");
  if (!is_by_job) return plan_changed_by_others(file, likeness);
  if (author == Author::kBoth && (file.exists || !is_temporary(file.path)))
    obstacles_[file.path] = " was changed by another process as well as by the job";
  put_back(file, likeness);
}

void RollbackPlanner::plan_changed_by_others(const FileHistory& file, Likeness likeness) {
  const JobFile& then = *file.then;
  const bool is_missing = likeness == Likeness::kMissing;
  if (is_missing && is_temporary(file.path) && then.kind() != JobFile::OTHER &&
      (then.own() || then.listed() || !then.closed() ||
       emptied_.contains(parent_path(file.path)))) {
    emptied_.insert(file.path);
    if (can_be_created(then) && (then.kind() != JobFile::DIRECTORY || then.listed()))
      return add_step(Action::kCreate, file);
    return object(file, " is gone, and the checkpoint has no copy");
  }
  const bool has_lost_work =
      then.own() && then.kind() != JobFile::OTHER && likeness != Likeness::kExtended;
  if (then.closed() && !has_lost_work) return leave(file);
  if (then.installed() && !then.copy().empty()) return plan_.upgraded.push_back(&then);
  if (is_missing && (then.kind() != JobFile::DIRECTORY || then.closed()) && can_be_created(then))
    return add_step(Action::kCreate, file);
  object(file, is_missing ? " is gone" : " has changed since the checkpoint");
}

// In place if it can be: the file may have other names, or be mosrun's standard output.
void RollbackPlanner::put_back(const FileHistory& file, Likeness likeness) {
  const JobFile& then = *file.then;
  const bool is_other_file = file.now.st_ino != then.inode() && file.now.st_nlink > 1;
  const bool in_place = !is_other_file && ::access(file.path.c_str(), W_OK) == 0;
  if (likeness == Likeness::kExtended && in_place) return add_step(Action::kCutBack, file);
  if (!can_be_created(then)) {
    if (!file.exists) return without_copy_.push_back(file);
    return object(file, " was overwritten since the checkpoint, which has no copy");
  }
  if (likeness == Likeness::kOverwritten && in_place) return add_step(Action::kOverwrite, file);
  if (file.exists) add_step(Action::kRemove, file);
  add_step(Action::kCreate, file);
}

void RollbackPlanner::plan_new(const FileHistory& file) {
  const Author author = authorship_.of(file);
  const PathChanges& logged = file.logged;
  if (author == Author::kOthers) return;
  if (author == Author::kUnknown)
    return object(file, " was created since the checkpoint, perhaps by the job");
  // Of a FIFO or a device, and of a file without a name (O_TMPFILE), nothing stays.
  if (logged.by_job && !logged.is_renamed() && !file.is_in_jobs_directory &&
      (!file.exists || !S_ISREG(file.now.st_mode)))
    return;
  if (!was_absent(file.path)) {
    // It was only opened, as a lock file is.
    if (!logged.written && !logged.is_renamed() &&
        (file.now.st_size == 0 ||
         clocks_.changed(file.path, file.now).latest_ns < manifest_.taken_ns()))
      return;
    return object(file, std::string(file.exists ? " was written" : " was removed") +
                            " by the job, and the checkpoint has no copy");
  }
  const std::string directory = parent_path(file.path);
  const bool is_others_file = logged.by_job && !file.is_in_jobs_directory &&
                              (logged.first_naming == Change::REMOVED ||
                               (!logged.is_renamed() && !changes_.unwatched.contains(directory)));
  if (is_others_file)
    return object(file, " was created by another process, and changed by the job");
  jobs_directories_.insert(file.path);
  if (!file.exists) return;
  if (author == Author::kBoth)
    obstacles_[file.path] = " was changed by another process as well as by the job";
  if (S_ISDIR(file.now.st_mode)) add_entries(file.path);
  add_step(Action::kRemove, file);
}

/// False also if that is not known.
bool RollbackPlanner::was_absent(const std::string& path) const {
  const auto logged = changes_.paths.find(path);
  if (logged != changes_.paths.end() && logged->second.first_naming == Change::CREATED) return true;
  const std::string directory = parent_path(path);
  const auto parent = paths_.find(directory);
  if (parent != paths_.end() && parent->second != nullptr)
    return parent->second->listed() || parent->second->kind() != JobFile::DIRECTORY;
  return directory != "/" && was_absent(directory);
}

/// A file that has only been renamed needs no copy.
void RollbackPlanner::find_renamed() {
  std::map<std::uint64_t, RollbackStep*> removed;
  for (RollbackStep& step : plan_.steps)
    if (step.action == Action::kRemove) removed[history_of(step.path).now.st_ino] = &step;
  for (const FileHistory& file : without_copy_) {
    if (const auto step = removed.extract(file.then->inode())) {
      FileHistory found = history_of(step.mapped()->path);
      found.then = file.then;
      if (compare_with_then(found) == Likeness::kSame) {
        *step.mapped() = {Action::kMoveBack, file.path, file.then, found.path};
        continue;
      }
    }
    object(file, " is gone, and the checkpoint has no copy");
  }
}

void RollbackPlanner::check_writers() {
  std::map<std::string, FileUse> changed;
  for (const RollbackStep& step : plan_.steps)
    if (step.action != Action::kSetAttributes) changed[step.path].written = true;
  for (const std::string& path : shared_with_others(::getpid(), changed))
    obstacles_[path] = " has changed since the checkpoint, and another process is writing it";
}

void RollbackPlanner::add_step(Action action, const FileHistory& file) {
  if ((action == Action::kRemove || action == Action::kCreate) && !may_change_name(file.path))
    return object(file, " cannot be put back: its directory is not writable");
  plan_.steps.push_back({action, file.path, file.then});
}

/// Another restart from this checkpoint must not take the difference for the job's.
void RollbackPlanner::leave(const FileHistory& file) {
  Change& change = *plan_.next_log.add_changes();
  change.set_path(file.path);
  change.set_kind(Change::BY_OTHERS);
}

void RollbackPlanner::object(const FileHistory& file, const std::string& why) {
  obstacles_[file.path] = why;
  leave(file);
  if (file.then != nullptr && !file.then->closed() &&
      (!file.exists || file.then->installed() ||
       kind_of_mode(file.now.st_mode) != file.then->kind()))
    plan_.is_possible = false;
}

}  // namespace

RollbackPlan plan_rollback(const Manifest& manifest, const Changes& changes, ServerClocks& clocks,
                           std::int64_t boot_ns) {
  return RollbackPlanner(manifest, changes, clocks, boot_ns).run();
}

}  // namespace drover::checkpoint

#include "migrate/checkpoint/rollback/restart_check.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <span>

#include "common/durable_file.h"
#include "common/foreign_words.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/rollback/authorship.h"
#include "migrate/checkpoint/rollback/renamed_directories.h"
#include "migrate/checkpoint/rollback/unwatched_changes.h"
#include "migrate/checkpoint/store/outside_pipes.h"

namespace drover::checkpoint {
namespace {

Result<Changes> changes_since(const Manifest& manifest, const std::string& directory) {
  const ChangeLogs logs(directory);
  DROVER_CHECK(logs.await_watcher());
  if (manifest.version() >= kFirstWithChangeLog) return logs.read_from(manifest.change_log());
  Changes none;
  none.is_complete = true;
  none.until_ns = INT64_MAX;
  return none;
}

/// The job has its files' paths in its memory, so it would go on in the original. Checkpoints that
/// have been moved without the job's files are no obstacle.
std::string copy_obstacle(const Manifest& manifest, const std::string& directory) {
  const std::string& original = manifest.directory();
  if (is_same_inode(directory, original)) return "";
  if (::access(original.c_str(), F_OK) == 0)
    return fmt::format("{} is a copy of {}, and the job would change the original's files",
                       directory, original);
  const std::string beside = parent_path(directory);
  std::string obstacle;
  for (const JobFile& file : manifest.files()) {
    if (file.path() == beside || parent_path(file.path()) == beside) return "";
    const std::string twin = child_path(beside, base_name(file.path()));
    if ((file.written() || file.own()) && ::access(twin.c_str(), F_OK) == 0 &&
        !is_same_inode(twin, file.path()))
      obstacle = fmt::format("the job would change {}, not {}", file.path(), twin);
  }
  return obstacle;
}

std::string name_obstacles(const std::vector<std::string>& all, const std::string& directory) {
  constexpr std::size_t kLongestObstacle = 2 * PATH_MAX;
  std::vector<std::string> lines;
  for (const std::string& one : all) lines.push_back(plain_words(one, kLongestObstacle));
  const auto named = std::span(lines).first(std::min(lines.size(), kMostNamedObstacles));
  std::string words = fmt::format("{}", fmt::join(named, "; "));
  if (named.size() == lines.size()) return words;
  const std::string list = directory + "/checkpoint.obstacles";
  const Status listed = write_durably(list, fmt::format("{}\n", fmt::join(lines, "\n")), 0600);
  return fmt::format("{}; and {} more{}", words, lines.size() - named.size(),
                     listed ? ", listed in " + list : "");
}

std::vector<std::string> notes_on(const Manifest& manifest, const RollbackPlan& files) {
  std::vector<std::string> notes;
  if (manifest.version() < kFirstWithChangeLog)
    notes.emplace_back(
        "the checkpoint is of an older Drover: files that were not open at it are not checked");
  if (const std::size_t count = files.upgraded.size(); count > 0)
    notes.push_back(fmt::format("{}{} changed; the job keeps the checkpoint's version",
                                files.upgraded.front()->path(),
                                count > 1 ? fmt::format(" and {} more have", count - 1) : " has"));
  const auto unused = std::ranges::find(manifest.streams(), kNoStream, &StreamUse::stream);
  if (unused != manifest.streams().end())
    notes.push_back(
        fmt::format("descriptor {} led outside the job, and can no longer be used", unused->fd()));
  return notes;
}

/// Our standard output and error, unless they are files of the job's.
void add_new_outputs(const Manifest& manifest, Changes& changes) {
  for (const char* const link : {"/proc/self/fd/1", "/proc/self/fd/2"}) {
    const std::string path = link_target(link);
    const auto known = std::ranges::find(manifest.files(), path, &JobFile::path);
    const auto logged = changes.paths.find(path);
    if (path.starts_with('/') && (logged == changes.paths.end() || !logged->second.by_job) &&
        (known == manifest.files().end() || (known->closed() && !known->own())))
      changes.outputs.insert(path);
  }
}

}  // namespace

Result<CheckedRestart> check_restart(const restart::Order& order, const Checkpoint& checkpoint) {
  const Manifest& manifest = checkpoint.manifest;
  DROVER_TRY(Changes changes, changes_since(manifest, order.directory()));
  add_new_outputs(manifest, changes);
  ServerClocks clocks(manifest, order.directory());
  CheckedRestart checked{plan_rollback(manifest, changes, clocks, own_boot_ns())};
  checked.notes = notes_on(manifest, checked.files);
  std::vector<std::string> obstacles = pipe_obstacles(manifest, changes, !order.lost_on().empty());
  if (std::string copied = copy_obstacle(manifest, order.directory()); !copied.empty())
    obstacles.insert(obstacles.begin(), std::move(copied));
  std::ranges::copy(checked.files.obstacles, std::back_inserter(obstacles));
  const RenamedDirectories renamed = find_renamed_directories(manifest, changes, checked.files);
  std::ranges::copy(renamed.obstacles, std::back_inserter(obstacles));
  DROVER_TRY(const auto unwatched,
             find_unwatched_changes(manifest, changes, checked.files, renamed.missing, clocks));
  std::ranges::copy(unwatched.obstacles, std::back_inserter(obstacles));
  std::ranges::copy(unwatched.notes, std::back_inserter(checked.notes));
  if (obstacles.empty()) return checked;
  const std::string words = name_obstacles(obstacles, order.directory());
  if (!checked.files.is_possible) return refusal(words);
  if (!order.force()) return refusal(words + " (--force restarts it regardless)");
  checked.notes.push_back("the result may be wrong: " + words);
  return checked;
}

}  // namespace drover::checkpoint

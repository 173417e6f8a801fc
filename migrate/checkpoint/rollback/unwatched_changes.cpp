#include "migrate/checkpoint/rollback/unwatched_changes.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <linux/magic.h>
#include <sys/prctl.h>
#include <sys/statfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "common/local/socket.h"
#include "migrate/checkpoint/changes/directory_search.h"
#include "migrate/checkpoint/changes/file_handle.h"
#include "migrate/checkpoint/changes/watched_directories.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/rollback/authorship.h"
#include "migrate/checkpoint/rollback/renamed_directories.h"
#include "migrate/checkpoint/store/closed_files.h"

namespace drover::checkpoint {
namespace {

/// The first byte of a packet from the searching process. A path follows.
enum class Finding : char { kObstacle, kRenamed, kDoubt, kSearched };

/// The same through every mount of a file, until it changes. Empty if it is missing or has hard
/// links. Two mounts of an NFS export may be two devices (nfs(5), "sharecache"), so there the ctime
/// has to tell files of one inode number apart.
std::string identity_across_mounts(const std::string& path) {
  const OwnedFd file(::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
  struct stat status {};
  struct statfs system {};
  if (!file || ::fstat(file.get(), &status) < 0 || ::fstatfs(file.get(), &system) < 0) return "";
  if (!S_ISDIR(status.st_mode) && status.st_nlink > 1) return "";
  return fmt::format("{} {} {} {}", system.f_type == NFS_SUPER_MAGIC ? 0 : status.st_dev,
                     status.st_ino, in_ns(status.st_ctim), status.st_size);
}

class UnwatchedSearch {
 public:
  UnwatchedSearch(const Manifest& manifest, const Changes& changes, const RollbackPlan& plan,
                  const std::set<std::string>& renamed, ServerClocks& clocks, LocalSocket& parent);
  void run();

 private:
  void examine_directory(const std::string& directory);
  void examine(const std::string& path, const struct stat& status, std::int64_t watched_ns);
  bool is_planned_through_another_mount(const std::string& path, ino_t inode);
  void tell(Finding finding, const std::string& path);

  const Changes& changes_;
  const std::set<std::string>& renamed_;
  ServerClocks& clocks_;
  LocalSocket& parent_;
  std::int64_t began_ns_;  // an earlier restart has changed files before its log began
  std::int64_t ended_ns_;
  std::set<std::string> planned_;
  std::multimap<ino_t, std::string> planned_inodes_;  // filled at the first finding
  std::set<std::string> searched_;
  std::set<std::pair<dev_t, ino_t>> watched_inodes_;  // of the directories that were searched
};

UnwatchedSearch::UnwatchedSearch(const Manifest& manifest, const Changes& changes,
                                 const RollbackPlan& plan, const std::set<std::string>& renamed,
                                 ServerClocks& clocks, LocalSocket& parent)
    : changes_(changes),
      renamed_(renamed),
      clocks_(clocks),
      parent_(parent),
      began_ns_(std::max(manifest.taken_ns(), changes.from_ns)),
      ended_ns_(Authorship(manifest, changes, clocks, own_boot_ns()).ended_ns()),
      planned_(changes.outputs) {
  planned_.insert(manifest.directory());
  for (const RollbackStep& step : plan.steps) planned_.insert(step.path);
  for (const auto& [path, logged] : changes.paths)
    if (logged.by_job) planned_.insert(path);
  for (const JobFile& file : manifest.files())
    if (file.kind() == JobFile::DIRECTORY ? file.listed() : !file.closed())
      planned_.insert(file.path());
}

// Those with the job's files first, and of those the innermost.
void UnwatchedSearch::run() {
  std::vector<std::string> tops(changes_.partly_watched.rbegin(), changes_.partly_watched.rend());
  std::stable_partition(tops.begin(), tops.end(), [this](const std::string& top) {
    return std::ranges::any_of(planned_, [&](const auto& path) { return is_within(path, top); });
  });
  for (const std::string& top : tops) {
    const DirectorySearch::Visit each = [&](const std::string& path, bool /*is_users*/) {
      if (searched_.contains(path) || is_checkpoint_entry(path)) return false;
      examine_directory(path);
      return true;
    };
    DirectorySearch search(top, SIZE_MAX, SIZE_MAX, SIZE_MAX);
    while (search.step(each)) {
    }
    searched_.insert(top);
    tell(Finding::kSearched, top);
  }
}

void UnwatchedSearch::examine_directory(const std::string& directory) {
  if (!renamed_.empty() && renamed_.contains(handle_of(directory)))
    tell(Finding::kRenamed, directory);
  const auto watched = changes_.watched_since_ns.find(directory_key(directory));
  const std::int64_t since_ns =
      watched == changes_.watched_since_ns.end() ? INT64_MAX : watched->second;
  struct stat status {};
  const bool exists = ::lstat(directory.c_str(), &status) == 0;
  // A mark is on the inode, so it reports what is done through any mount (fanotify_mark(2),
  // inotify(7)).
  const std::pair inode(status.st_dev, status.st_ino);
  if (exists && since_ns <= began_ns_) watched_inodes_.insert(inode);
  if (since_ns <= began_ns_ || watched_inodes_.contains(inode)) return;
  if (exists) examine(directory, status, since_ns);
  for (const std::string& path : list_directory(directory).value_or(std::vector<std::string>()))
    if (::lstat(path.c_str(), &status) == 0 && !S_ISDIR(status.st_mode))
      examine(path, status, since_ns);
}

// A change after the job's end may hide one before it. So may one after the directory was found,
// which can be long after another machine has made it.
void UnwatchedSearch::examine(const std::string& path, const struct stat& status,
                              std::int64_t watched_ns) {
  const bool is_users = status.st_uid == ::geteuid();
  // No clock is read for what the job cannot have changed. The group's bits are an ACL's mask.
  if (!is_users && ::geteuid() != 0 && (status.st_mode & (S_IWGRP | S_IWOTH)) == 0) return;
  const TimeRange changed = clocks_.changed(path, status);
  if (changed.latest_ns < began_ns_ || planned_.contains(path) || is_checkpoint_entry(path) ||
      birth_ns(path) + clocks_.lag(path, status).least_ns > ended_ns_)
    return;
  if (changed.earliest_ns > watched_ns && !is_shared_directory(parent_path(path))) return;
  if (!is_users && ::access(path.c_str(), W_OK) < 0) return;
  if (is_planned_through_another_mount(path, status.st_ino)) return;
  const bool is_hidden =
      (S_ISDIR(status.st_mode) ? path : parent_path(path)).find("/.") != std::string::npos;
  // An attempt that was refused may have read the clock in this directory, and left only its mtime.
  const TimeRange modified = clocks_.modified(path, status);
  const bool is_dated_by_mtime = S_ISDIR(status.st_mode) && modified.latest_ns >= began_ns_;
  const bool is_likely =
      is_users && !is_hidden &&
      (is_dated_by_mtime ? std::min(modified.earliest_ns, changed.earliest_ns)
                         : changed.earliest_ns) <= std::min(watched_ns, ended_ns_);
  tell(is_likely ? Finding::kObstacle : Finding::kDoubt, path);
}

bool UnwatchedSearch::is_planned_through_another_mount(const std::string& path, ino_t inode) {
  if (planned_inodes_.empty())
    for (const std::string& planned : planned_)
      if (struct stat status{}; ::lstat(planned.c_str(), &status) == 0)
        planned_inodes_.emplace(status.st_ino, planned);
  const auto [first, end] = planned_inodes_.equal_range(inode);
  return std::any_of(first, end, [&](const auto& planned) {
    const std::string identity = identity_across_mounts(path);
    return !identity.empty() && identity == identity_across_mounts(planned.second);
  });
}

void UnwatchedSearch::tell(Finding finding, const std::string& path) {
  if (!parent_.send(as_bytes(static_cast<char>(finding) + path), {}, kForever)) ::_exit(1);
}

UnwatchedChanges collect_findings(LocalSocket& searcher, std::set<std::string> unsearched,
                                  std::chrono::milliseconds patience) {
  using Clock = std::chrono::steady_clock;
  constexpr std::size_t kMostObstacles = 10'000, kMostNamedDoubts = 5;
  UnwatchedChanges found;
  std::vector<std::string> named;
  std::size_t doubts = 0;
  for (const auto end = Clock::now() + patience; patience.count() > 0;
       patience = std::chrono::ceil<std::chrono::milliseconds>(end - Clock::now())) {
    const auto received = searcher.receive(patience);
    if (!received) break;
    const std::optional<Packet>& packet = *received;
    if (!packet || found.obstacles.size() == kMostObstacles) break;
    const auto finding = static_cast<Finding>(packet->data.front());
    const std::string path(reinterpret_cast<const char*>(packet->data.data()) + 1,
                           packet->data.size() - 1);
    if (finding == Finding::kSearched) unsearched.erase(path);
    if (finding == Finding::kDoubt && ++doubts <= kMostNamedDoubts) named.push_back(path);
    if (finding == Finding::kRenamed) found.obstacles.push_back(renamed_obstacle(path));
    if (finding == Finding::kObstacle)
      found.obstacles.push_back(path + " was not watched and has changed, perhaps by the job");
  }
  if (doubts > named.size()) named.push_back(fmt::format("and {} more", doubts - named.size()));
  if (doubts > 0)
    found.notes.push_back(
        fmt::format("the result may be wrong if it was the job that changed these, which were not "
                    "watched: {}",
                    fmt::join(named, ", ")));
  if (!unsearched.empty())
    found.notes.push_back(
        fmt::format("the result may be wrong: not all of {} was watched, or checked in time",
                    fmt::join(unsearched, ", ")));
  return found;
}

}  // namespace

// In a process of its own: only SIGKILL ends a wait for a file server (nfs(5), "intr").
Result<UnwatchedChanges> find_unwatched_changes(const Manifest& manifest, const Changes& changes,
                                                const RollbackPlan& plan,
                                                const std::set<std::string>& renamed,
                                                ServerClocks& clocks,
                                                std::chrono::milliseconds patience) {
  if (changes.partly_watched.empty()) return UnwatchedChanges{};
  DROVER_TRY(auto sockets, LocalSocket::pair());
  const pid_t child = ::fork();
  if (child < 0) return errno_error("fork");
  if (LocalSocket its_end = std::move(sockets.second); child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    UnwatchedSearch(manifest, changes, plan, renamed, clocks, its_end).run();
    ::_exit(0);
  }
  UnwatchedChanges found = collect_findings(sockets.first, changes.partly_watched, patience);
  ::kill(child, SIGKILL);
  ::waitpid(child, nullptr, 0);
  return found;
}

}  // namespace drover::checkpoint

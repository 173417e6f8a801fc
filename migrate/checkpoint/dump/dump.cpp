#include "migrate/checkpoint/dump/dump.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sched.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <future>

#include "common/clock.h"
#include "common/local/checkpoint_directory.h"
#include "common/local/messages.h"
#include "common/process/inner_ids.h"
#include "common/process/time/clock_offsets.h"
#include "migrate/checkpoint/changes/watcher_client.h"
#include "migrate/checkpoint/criu/criu.h"
#include "migrate/checkpoint/criu/criu_program.h"
#include "migrate/checkpoint/criu/map_files_proxy.h"
#include "migrate/checkpoint/files/paths.h"
#include "migrate/checkpoint/files/survey.h"
#include "migrate/checkpoint/images/criu_limits.h"
#include "migrate/checkpoint/images/socket_files.h"
#include "migrate/checkpoint/rights/identity.h"
#include "migrate/checkpoint/rights/namespaces.h"
#include "migrate/checkpoint/store/closed_files.h"
#include "migrate/checkpoint/store/file_records.h"
#include "migrate/checkpoint/store/outside_pipes.h"
#include "migrate/checkpoint/store/store.h"
#include "migrate/process_status.h"
#include "remote-syscall/home/hollow/hollow_thread.h"

namespace drover::checkpoint {
namespace {

using DumpClock = std::chrono::steady_clock;

/// A job that forks and executes all the time can slip away from CRIU.
constexpr int kAttempts = 3;
/// CRIU copies deleted files that the job still has. The limit is a 32-bit number.
constexpr std::uint32_t kLargestDeletedFile = UINT32_MAX;

bool is_dying(pid_t pid) {
  const auto pending = pending_signals(pid);
  return !pending || (*pending & signal_bit(SIGKILL)) != 0 || has_ended(pid);
}

/// The commands of mosrun -S mostly run the same programs, and can share their copies.
Checkpoint checkpoint_to_link_from(const Checkpoint& earlier, const std::string& directory) {
  const auto is_of_command = [](const std::string& path) {
    return base_name(path).starts_with("line-");
  };
  if (earlier.number != 0 || !is_of_command(directory)) return earlier;
  for (const auto& other :
       list_directory(parent_path(directory)).value_or(std::vector<std::string>()))
    if (Checkpoint found = is_of_command(other) ? latest_checkpoint(other) : Checkpoint();
        found.number != 0)
      return found;
  return {};
}

struct Setting {
  const Order& order;
  const local::CheckpointPlan& plan;
  const Store& store;
  const std::string& draft;
  const OwnedFd& images;  // the draft, for CRIU
  LocalSocket& migrated;
  WatcherClient& watcher;
  const Checkpoint& earlier;
};

/// One attempt.
class Dump {
 public:
  explicit Dump(const Setting& setting)
      : order_(setting.order),
        plan_(setting.plan),
        store_(setting.store),
        draft_(setting.draft),
        images_(setting.images),
        migrated_(setting.migrated),
        watcher_(setting.watcher),
        earlier_(setting.earlier.manifest),
        logs_(store_.directory()),
        files_(draft_, checkpoint_to_link_from(setting.earlier, store_.directory())) {}

  Result<Report> run();
  bool has_frozen() const { return frozen_; }

 private:
  Status prepare();
  Status run_criu_dump();
  Status on_frozen(criu::Options& answer);
  Status take_files(const Changes& changes);
  Status on_dumped();
  Status await_consent();
  Status commit();
  void note_warnings();
  Result<Survey> survey(bool are_frozen) const {
    return with_ptrace([&] { return survey_job(order_.pid(), plan_, are_frozen); });
  }

  const Order& order_;
  const local::CheckpointPlan& plan_;
  const Store& store_;
  const std::string& draft_;
  const OwnedFd& images_;
  LocalSocket& migrated_;
  WatcherClient& watcher_;
  const Manifest& earlier_;
  const ChangeLogs logs_;
  Status watched_;
  int namespaces_ = 0;
  bool keeps_guard_regions_ = false;
  Manifest manifest_;
  Survey survey_;
  FileRecords files_;
  bool frozen_ = false;
  bool committed_ = false;
  DumpClock::time_point began_to_freeze_;
  Report report_;
  std::future<Status> files_taken_;  // last: it is waited for before the others go
};

Result<Report> Dump::run() {
  DROVER_CHECK(prepare());
  // CRIU runs in the PID namespace of a restarted job, and may be killed with that as soon as it
  // has killed the job (pid_namespaces(7), "The namespace init process").
  if (const Status dumped = run_criu_dump(); !dumped && !(committed_ && is_dying(order_.pid())))
    return dumped.error();
  report_.set_freeze_ns(static_cast<std::uint64_t>((DumpClock::now() - began_to_freeze_).count()));
  if (order_.stop()) return report_;
  // If migrated has gone by now, the checkpoint is finished all the same.
  Report resumed;
  resumed.set_resumed(true);
  static_cast<void>(migrated_.send(encode_message(resumed)));
  DROVER_CHECK(commit());
  return report_;
}

Status Dump::prepare() {
  const auto root = read_process(order_.pid());
  if (!root || root->start_ticks != order_.start_ticks()) return process_gone("the job has exited");
  DROVER_TRY(namespaces_, with_ptrace([&] { return other_namespaces(order_.pid()); }));
  manifest_.set_command(root->command);
  manifest_.set_suspended(root->state == 'T');
  manifest_.set_cpu(order_.cpu());
  manifest_.set_cpu_level(order_.cpu_level());
  manifest_.set_interval_ms(plan_.interval_ms());
  manifest_.set_directory(store_.directory());
  keeps_guard_regions_ = keeps_guard_regions(order_.criu());
  if (earlier_.version() != 0) {
    manifest_.set_began_ns(earlier_.began_ns());
    manifest_.set_masked_features(earlier_.masked_features());
  } else {
    const std::int64_t tick_ns = 1'000'000'000 / ::sysconf(_SC_CLK_TCK);
    manifest_.set_began_ns(now_ns(CLOCK_REALTIME) - now_ns(CLOCK_BOOTTIME) +
                           (static_cast<std::int64_t>(root->start_ticks) - 1) * tick_ns);
    manifest_.set_masked_features(order_.masked_features());
  }
  // The watcher answers only after its first search, for which the job is not to stand still.
  watched_ = watcher_.catch_up();
  DROVER_TRY(Survey running, survey(/*are_frozen=*/false));
  add_closed_files(running, earlier_, logs_.read_from(earlier_.change_log()));
  files_.read_ahead(running, manifest_.began_ns());
  return {};
}

Status Dump::run_criu_dump() {
  CriuRun run{order_.criu(), images_.get()};
  std::unique_ptr<MapFilesProxy> proxy;
  if ((namespaces_ & CLONE_NEWUSER) != 0) {
    DROVER_TRY(proxy, MapFilesProxy::start());
  }
  if (namespaces_ != 0)
    run.prepare = [&]() -> Status {
      DROVER_CHECK(join_namespaces(order_.pid(), namespaces_));
      return proxy ? proxy->use() : Status{};
    };
  run.notified = [this](const criu::Notification& step, criu::Options& answer) -> Status {
    if (step.script() == "pre-dump") began_to_freeze_ = DumpClock::now();
    if (step.script() == "query-ext-files") return on_frozen(answer);
    return step.script() == "post-dump" ? on_dumped() : Status{};
  };
  criu::Request request;
  request.set_type(criu::Request::DUMP);
  request.mutable_options()->set_pid(namespaces_ != 0 ? InnerIds::of(order_.pid()).pid
                                                      : order_.pid());
  request.mutable_options()->set_leave_running(!order_.stop());
  request.mutable_options()->set_ghost_limit(kLargestDeletedFile);
  return run_criu(run, request);
}

/// All processes stand still, and CRIU has read nothing of them yet.
Status Dump::on_frozen(criu::Options& answer) {
  frozen_ = true;
  Report frozen;
  frozen.set_frozen(true);
  DROVER_CHECK(migrated_.send(encode_message(frozen)));
  DROVER_TRY(survey_, survey(/*are_frozen=*/true));
  for (const auto& [key, path] : survey_.external) {
    answer.add_external(key);
    ExternalFile& file = *manifest_.add_external();
    file.set_key(key);
    file.set_path(path);
  }
  if (!keeps_guard_regions_) DROVER_CHECK(check_guard_regions(survey_.processes));
  // Before CRIU goes on: its look into a pipe counts as a read.
  watched_ = watcher_.catch_up();
  Changes changes = logs_.read_from(earlier_.change_log());
  if (!watched_) changes.unused_pipes.clear();
  DROVER_CHECK(note_pipe_use(survey_, earlier_, changes));
  files_taken_ = std::async(std::launch::async, &Dump::take_files, this, std::move(changes));
  return {};
}

// The log begins first, so that it has all that others do to a file after we have looked at it.
Status Dump::take_files(const Changes& changes) {
  add_closed_files(survey_, earlier_, changes);
  ChangeRecord first;
  for (const auto& [path, use] : survey_.files) {
    const bool is_watched = use.kind == JobFile::DIRECTORY && (use.listed || !use.closed);
    *(is_watched ? first.add_directories() : first.add_files()) = path;
  }
  manifest_.set_change_log(std::max(logs_.newest(), earlier_.change_log()) + 1);
  DROVER_CHECK(logs_.begin(manifest_.change_log(), first));
  watched_ = watcher_.use_log(logs_, manifest_.change_log());
  return files_.take(survey_);
}

Status Dump::on_dumped() {
  if (!files_taken_.valid()) return unexpected_state("CRIU did not say that it had frozen the job");
  DROVER_CHECK(files_taken_.get());
  DROVER_CHECK(check_registers(draft_));
  DROVER_CHECK(keep_socket_files(draft_));
  DROVER_CHECK(await_consent());
  // CRIU dumps a job that is being killed all the same, and that must not replace a whole one.
  const std::vector<pid_t>& pids = survey_.processes;
  if (pids.empty() || pids.front() != order_.pid() || std::ranges::any_of(pids, is_dying))
    return process_gone("a process of the job was killed");
  DROVER_TRY(const ClockOffsets clocks,
             with_ptrace([&] { return ClockOffsets::of(order_.pid()); }));
  manifest_.set_monotonic_ns(clocks.now(CLOCK_MONOTONIC).count());
  manifest_.set_boottime_ns(clocks.now(CLOCK_BOOTTIME).count());
  manifest_.set_taken_ns(now_ns(CLOCK_REALTIME));
  const std::string mark = store_.directory() + "/" + std::string(kCheckpointMark) +
                           std::to_string(manifest_.taken_ns());
  if (::mknod(mark.c_str(), S_IFREG | 0600, 0) < 0) return errno_error(mark);
  if (struct stat made{}; ::lstat(mark.c_str(), &made) == 0)
    manifest_.set_taken_file_ns(in_ns(made.st_ctim));
  ::unlink(mark.c_str());
  // CRIU kills the job when we return.
  return order_.stop() ? commit() : Status{};
}

/// Only migrated knows whether a process of the job has left the tree that CRIU dumps.
Status Dump::await_consent() {
  constexpr std::chrono::seconds kPatience{30};
  const auto packet = migrated_.receive(kPatience);
  if (!packet || !*packet) return unreachable("migrated has gone");
  DROVER_TRY(const auto answer, decode_message<Report>((*packet)->data, "migrated"));
  return answer.error().empty() ? Status{} : unmovable(answer.error());
}

Status Dump::commit() {
  const auto shared = with_ptrace([&] { return shared_with_others(order_.pid(), survey_.files); });
  // Its ancestors and children would look like others then.
  if (!shared.empty() && is_dying(order_.pid())) return process_gone("the job has exited");
  DROVER_CHECK(files_.finish(shared, manifest_));
  note_awaited_input(order_.pid(), manifest_);
  note_warnings();
  DROVER_TRY(const std::uint64_t bytes, store_.commit_draft(manifest_));
  committed_ = true;
  report_.set_bytes(bytes);
  logs_.remove_before(earlier_.change_log());
  return {};
}

void Dump::note_warnings() {
  std::vector<std::string> warnings;
  if (has_read(manifest_, STDIN_FILENO))
    warnings.emplace_back("it cannot keep the job's standard input, a pipe or socket");
  if (has_read(manifest_, kNoStream))
    warnings.emplace_back("it cannot tell whether a pipe from outside the job has been used");
  if (std::string missed = files_.warning(); !missed.empty()) warnings.push_back(std::move(missed));
  const std::set<std::string> unwatched = logs_.read_from(manifest_.change_log()).unwatched;
  if (!watched_)
    warnings.push_back("changes to files cannot be watched: " + watched_.error().message());
  else if (!unwatched.empty())
    warnings.push_back("changes in " + *unwatched.begin() + " cannot be watched");
  manifest_.set_warning(fmt::format("{}", fmt::join(warnings, "; ")));
  report_.set_warning(manifest_.warning());
  report_.set_is_warning_new(!warnings.empty() && manifest_.warning() != earlier_.warning());
  report_.set_is_stderr_piped(std::ranges::any_of(manifest_.streams(), [](const StreamUse& use) {
    return use.stream() == STDERR_FILENO && use.path().empty() && !use.terminal();
  }));
}

/// CRIU's own words for that are "Unable to spice data" and the like.
bool is_disk_full(const Error& why, const std::string& directory) {
  struct statvfs disk {};
  return why.code == ENOSPC || why.what.find(std::strerror(ENOSPC)) != std::string::npos ||
         (why.kind == ErrorKind::kUnexpected && ::statvfs(directory.c_str(), &disk) == 0 &&
          disk.f_bavail == 0);
}

}  // namespace

Result<Report> take_checkpoint(const Order& order, LocalSocket& migrated) {
  WatcherClient watcher(order);
  DROVER_CHECK(become_user_of(order));
  DROVER_TRY(const auto plan,
             decode_message<local::CheckpointPlan>(field_bytes(order.plan()), "order"));
  DROVER_TRY(const Store store, Store::open(plan.directory()));
  DROVER_TRY(const std::string draft, store.begin_draft());
  DROVER_TRY(const OwnedFd images, open_without_links(draft));
  const Checkpoint earlier = latest_checkpoint(store.directory());
  for (int attempt = 1;; ++attempt) {
    std::optional<Dump> dump(
        std::in_place, Setting{order, plan, store, draft, images, migrated, watcher, earlier});
    auto report = dump->run();
    if (report) return report;
    const Error why = report.error();
    const bool by_criu = why.kind == ErrorKind::kUnexpected;
    const bool has_frozen = dump->has_frozen();
    dump.reset();
    const bool is_full = is_disk_full(why, plan.directory());
    if (by_criu && !has_frozen && !is_full && attempt < kAttempts) continue;
    store.discard_draft(/*keep_log=*/by_criu);
    if (is_full) return Error{ENOSPC, plan.directory()};
    return by_criu && has_frozen ? unmovable(why.what) : why;
  }
}

}  // namespace drover::checkpoint

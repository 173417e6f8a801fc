#include "migrate/checkpoint/changes/file_watcher.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <sys/inotify.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <list>
#include <memory>
#include <optional>
#include <unordered_map>

#include "common/clock.h"
#include "common/local/messages.h"
#include "common/process/pidfd.h"
#include "migrate/checkpoint/changes/change_writer.h"
#include "migrate/checkpoint/changes/file_events.h"
#include "migrate/process_events.h"
#include "migrate/process_tree.h"
#include "remote-syscall/home/writes/background_writer.h"

namespace drover::checkpoint {
namespace {

/// Events do not wake us: while they wait, the kernel merges the writes of a process to one file.
/// Its queue has 16384 places (fanotify(7)).
constexpr int kWatcherPauseMs = 10;
constexpr int kWatcherNiceness = -10;
constexpr int kRoundsBetweenCpuChecks = 100;

struct WatchedJob {
  WatchRequest request;
  std::unique_ptr<ChangeWriter> log{};
  std::map<int, std::uint64_t> unused_pipes{};  // their inodes, by inotify's numbers
  WatchedDirectories::Told told{};              // to its log
  OwnedFd stderr_file{};
  std::size_t processes = 0;
  std::int64_t ended_ns = 0;
};

Status send_watch_answer(LocalSocket& client, const Status& outcome) {
  WatchAnswer answer;
  answer.set_done(true);
  if (!outcome) answer.set_error(outcome.error().message());
  return client.send(encode_message(answer), {}, kNoWait);
}

/// By then it has closed its files.
bool has_exited_wholly(pid_t pid) {
  const auto pidfd = Pidfd::open(pid);
  return !pidfd || pidfd->has_ended();
}

/// Nothing unless it is a regular file. Asks no file server, which could hold up all logs.
std::optional<struct statx> cached_file_status(const OwnedFd& file) {
  struct statx status {};
  if (::statx(file.get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC,
              STATX_TYPE | STATX_INO | STATX_SIZE, &status) < 0 ||
      !S_ISREG(status.stx_mode))
    return std::nullopt;
  return status;
}

OwnedFd open_stderr_if_file(pid_t pid) {
  const std::string link = "/proc/" + std::to_string(pid) + "/fd/2";
  OwnedFd file(::open(link.c_str(), O_PATH | O_CLOEXEC));
  return cached_file_status(file) ? std::move(file) : OwnedFd();
}

/// The time is taken last, so that a write with a later one is not within the size.
void note_end(WatchedJob& job) {
  if (const auto status = cached_file_status(job.stderr_file)) {
    job.log->next().set_stderr_inode(status->stx_ino);
    job.log->next().set_stderr_size(status->stx_size);
  }
  job.ended_ns = now_ns(CLOCK_REALTIME);
}

class FileWatcher {
 public:
  FileWatcher(LocalListener listener, std::unique_ptr<ProcessEvents> processes, FileEvents files,
              OwnedFd pipe_events)
      : listener_(std::move(listener)),
        processes_(std::move(processes)),
        files_(std::move(files)),
        pipe_events_(std::move(pipe_events)) {}

  void run(LocalSocket first);

 private:
  void greet(LocalSocket client);
  bool serve(LocalSocket& client);
  std::list<WatchedJob>::iterator find_job(const WatchRequest& request);
  Status begin_log(const WatchRequest& request, std::vector<OwnedFd> fds);
  void watch_pipe(WatchedJob& job, const OwnedFd& pipe);
  void catch_up();
  bool write_log(WatchedJob& job);
  bool follow_processes();
  void add_event(const FileEvent& event);
  void add_pipe_events();
  void add_if_deputy(pid_t pid, const std::string& thread_name);
  void add_tree(pid_t root, WatchedJob* job);
  void add_process(pid_t pid, WatchedJob* job);
  void forget_process(pid_t pid);

  LocalListener listener_;
  std::unique_ptr<ProcessEvents> processes_;
  FileEvents files_;
  OwnedFd pipe_events_;
  std::list<LocalSocket> clients_;
  std::list<WatchedJob> jobs_;
  // Null for migrated and its programs, whose messages on a job's stderr are nobody's changes.
  std::unordered_map<pid_t, WatchedJob*> owners_;
  // With the first process of their job. A process makes the first writes to each file itself, so
  // its own log needs nothing of its deputy.
  std::unordered_map<pid_t, pid_t> deputies_;
  std::set<pid_t> exiting_;
  std::int64_t until_ns_ = 0;
};

void FileWatcher::run(LocalSocket first) {
  processes_->wake(false);
  processes_->record(true);
  greet(std::move(first));
  for (std::uint64_t round = 1; !clients_.empty() || !jobs_.empty(); ++round) {
    std::vector<pollfd> watched = {{listener_.fd(), POLLIN, 0}};
    for (const LocalSocket& client : clients_) watched.push_back({client.fd(), POLLIN, 0});
    ::poll(watched.data(), watched.size(), kWatcherPauseMs);
    if (watched.front().revents != 0)
      while (auto client = listener_.accept(kNoWait)) greet(*std::move(client));
    clients_.remove_if([this](LocalSocket& client) { return !serve(client); });
    catch_up();
    if (round % kRoundsBetweenCpuChecks != 0) continue;
    const RaisedCapability admin(CAP_SYS_ADMIN);
    processes_->follow_cpus();
  }
}

void FileWatcher::greet(LocalSocket client) {
  if (send_watch_answer(client, {})) clients_.push_back(std::move(client));
}

/// False when it has gone.
bool FileWatcher::serve(LocalSocket& client) {
  auto received = client.receive(kNoWait);
  if (!received) return received.error().code == ETIMEDOUT;
  std::optional<Packet>& packet = *received;
  if (!packet) return false;
  const auto request = decode_message<WatchRequest>(packet->data, "checkpointer");
  // A checkpoint begins so: after it, no change may be missed.
  while (packet->fds.empty() && files_.searches().is_awaited()) catch_up();
  // One that has given up waiting has let the job run on.
  if (pollfd gone{client.fd(), 0, 0}; !request || ::poll(&gone, 1, 0) > 0) return false;
  catch_up();
  Status done = find_job(*request) != jobs_.end() ? Status{} : refusal("the job is not watched");
  if (!packet->fds.empty()) done = begin_log(*request, std::move(packet->fds));
  return send_watch_answer(client, done).ok();
}

std::list<WatchedJob>::iterator FileWatcher::find_job(const WatchRequest& request) {
  return std::ranges::find_if(jobs_, [&](const WatchedJob& one) {
    return one.request.pid() == request.pid() && one.request.start_ticks() == request.start_ticks();
  });
}

// The job stands still, or has not begun.
Status FileWatcher::begin_log(const WatchRequest& request, std::vector<OwnedFd> fds) {
  NamedFile file{"the change log", std::move(fds.front())};
  DROVER_TRY(const ChangeRecord first, read_first_record(file));
  auto log = std::make_unique<ChangeWriter>(std::move(file), first);
  for (const std::string& directory : first.directories())
    if (!files_.watch_directory(directory)) log->next().add_unwatched(directory);
  if (const std::string& far = files_.searches().left_out(); !far.empty())
    log->next().add_unwatched(far);
  files_.searches().repeat();
  if (!owners_.contains(request.migrated_pid())) add_process(request.migrated_pid(), nullptr);
  auto job = find_job(request);
  if (job == jobs_.end()) {
    job = jobs_.insert(job, {request});
    add_tree(request.pid(), &*job);
    job->stderr_file = open_stderr_if_file(request.pid());
    for (const OwnedFd& pipe : std::span(fds).subspan(1)) watch_pipe(*job, pipe);
    files_.watch_around(request.working_directory());
  }
  for (const auto& [watch, inode] : job->unused_pipes) log->next().add_watched_pipes(inode);
  job->told = {};
  files_.watched().tell(files_.searches().partly_watched(), job->told, log->next());
  std::swap(job->log, log);
  if (log) {
    log->next().set_continued(true);
    log->write(until_ns_);
  }
  job->log->write(until_ns_);
  return {};
}

// The pipe may be root's, as that of cron or sshd. The job has it open.
void FileWatcher::watch_pipe(WatchedJob& job, const OwnedFd& pipe) {
  const std::string link = "/proc/self/fd/" + std::to_string(pipe.get());
  struct stat status {};
  if (::fstat(pipe.get(), &status) < 0) return;
  const RaisedCapability search(CAP_DAC_READ_SEARCH);
  const int watch = ::inotify_add_watch(pipe_events_.get(), link.c_str(), IN_ACCESS | IN_ONESHOT);
  if (watch >= 0) job.unused_pipes[watch] = status.st_ino;
}

// The order matters. What a process did is read before its fork is looked for, and it is forgotten
// only if it had exited before that was read.
void FileWatcher::catch_up() {
  std::vector<pid_t> exited;
  std::ranges::copy_if(exiting_, std::back_inserter(exited), has_exited_wholly);
  until_ns_ = now_ns(CLOCK_REALTIME);
  const FileEvents::Batch batch = files_.take();
  const bool has_lost = !follow_processes() || batch.lost;
  for (const FileEvent& event : batch.events) add_event(event);
  add_pipe_events();
  for (const pid_t pid : exited)
    if (exiting_.contains(pid)) forget_process(pid);
  for (auto job = jobs_.begin(); job != jobs_.end();) {
    if (has_lost) job->log->next().set_lost(true);
    files_.watched().tell(files_.searches().partly_watched(), job->told, job->log->next());
    job = write_log(*job) ? std::next(job) : jobs_.erase(job);
  }
  files_.watched().end_round();
}

/// False after its last record. That comes a little after the job's end, when the times of files
/// can tell what is later.
bool FileWatcher::write_log(WatchedJob& job) {
  const bool is_last = job.ended_ns != 0 && std::abs(until_ns_ - job.ended_ns) > kFileTimeLagNs;
  if (job.processes == 0 && job.ended_ns == 0) note_end(job);
  job.log->next().set_ended(is_last);
  job.log->write(is_last ? job.ended_ns : until_ns_);
  if (!is_last) return true;
  for (const auto& pipe : std::exchange(job.unused_pipes, {}))
    if (std::ranges::none_of(jobs_, [&](const WatchedJob& other) {
          return other.unused_pipes.contains(pipe.first);
        }))
      ::inotify_rm_watch(pipe_events_.get(), pipe.first);
  return false;
}

/// False if some were missed.
bool FileWatcher::follow_processes() {
  const ProcessEvents::Batch batch = processes_->take();
  for (const ProcessEvent& event : batch.events) {
    if (event.kind == ProcessEvent::Kind::kExit && owners_.contains(event.pid))
      exiting_.insert(event.pid);
    if (event.kind != ProcessEvent::Kind::kFork) continue;
    forget_process(event.pid);
    if (const auto parent = owners_.find(event.parent); parent != owners_.end())
      add_process(event.pid, parent->second);
  }
  for (const auto& [pid, name] : batch.names) add_if_deputy(pid, name);
  if (!batch.lost) return true;
  for (const auto& [pid, job] : owners_)
    if (has_exited_wholly(pid)) exiting_.insert(pid);
  for (WatchedJob& job : jobs_) add_tree(job.request.pid(), &job);
  return false;
}

void FileWatcher::add_event(const FileEvent& event) {
  const auto found = owners_.find(event.pid);
  const WatchedJob* const owner = found == owners_.end() ? nullptr : found->second;
  if (event.pid == ::getpid() || (found != owners_.end() && owner == nullptr)) return;
  const pid_t served = deputies_.contains(event.pid) ? deputies_.at(event.pid) : 0;
  const bool is_named = !event.path.empty();
  if (owner != nullptr && served == 0) {
    owner->log->add_own_directory(is_named ? parent_path(event.path) : "", event.directory_handle);
    if (is_named) owner->log->add_own(event.path, event.kind);
  }
  if (!is_named || event.kind == Change::TOUCHED) return;
  const PathHashes hashes = hashes_upwards(event.path);
  for (const WatchedJob& job : jobs_)
    if (&job != owner && served != job.request.pid() && event.pid != job.request.mosrun_pid())
      job.log->add_others(event.path, hashes);
}

void FileWatcher::add_pipe_events() {
  for (inotify_event event{}; ::read(pipe_events_.get(), &event, sizeof event) > 0;)
    for (WatchedJob& job : jobs_)
      if ((event.mask & IN_ACCESS) != 0)
        if (const auto pipe = job.unused_pipes.extract(event.wd))
          job.log->next().add_used_pipes(pipe.mapped());
}

// A deputy may still write when its process has been killed, so the log waits for it. Anybody can
// take such a name: it waits only for the real tracer.
void FileWatcher::add_if_deputy(pid_t pid, const std::string& thread_name) {
  const auto job_of = [this](pid_t one) { return owners_.contains(one) ? owners_[one] : nullptr; };
  if (!thread_name.starts_with(BackgroundWriter::kNamePrefix) || job_of(pid) != nullptr) return;
  forget_process(pid);
  const pid_t served = std::atoi(&thread_name[BackgroundWriter::kNamePrefix.size()]);
  WatchedJob* const job = job_of(served);
  if (job == nullptr) return;
  if (const auto process = read_process(served); process && process->tracer == pid)
    add_process(pid, job);
  else
    exiting_.insert(pid);
  deputies_[pid] = job->request.pid();
}

void FileWatcher::add_tree(pid_t root, WatchedJob* job) {
  for (const ProcessGlance& process : glance_at_trees({root})) {
    add_process(process.pid, job);
    // It may have begun to exit already.
    if (const auto now = read_process(process.pid); !now || now->rss_bytes == 0)
      exiting_.insert(process.pid);
  }
}

void FileWatcher::add_process(pid_t pid, WatchedJob* job) {
  forget_process(pid);
  owners_[pid] = job;
  if (job != nullptr) ++job->processes;
}

void FileWatcher::forget_process(pid_t pid) {
  exiting_.erase(pid);
  deputies_.erase(pid);
  if (const auto known = owners_.extract(pid); known && known.mapped() != nullptr)
    --known.mapped()->processes;
}

Result<FileWatcher> make_file_watcher(const JobUser& user, const std::string& socket_path) {
  ::setpriority(PRIO_PROCESS, 0, kWatcherNiceness);
  DROVER_TRY(auto processes, ProcessEvents::open());
  DROVER_TRY(LocalListener listener, LocalListener::open(socket_path));
  DROVER_CHECK(act_for(user));
  DROVER_TRY(FileEvents files, FileEvents::open());
  return FileWatcher(std::move(listener), std::move(processes), std::move(files),
                     OwnedFd(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC)));
}

}  // namespace

void run_file_watcher(const JobUser& user, const std::string& socket_path, LocalSocket first) {
  auto watcher = make_file_watcher(user, socket_path);
  if (watcher) return watcher->run(std::move(first));
  static_cast<void>(send_watch_answer(first, watcher.error()));
}

}  // namespace drover::checkpoint

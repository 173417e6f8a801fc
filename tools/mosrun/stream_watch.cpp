#include "tools/mosrun/stream_watch.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <csignal>
#include <cstring>
#include <utility>

#include "common/clock.h"
#include "common/local/checkpoint_directory.h"
#include "tools/mosrun/files.h"

namespace drover::mosrun {
namespace {

std::string link_of(int fd) { return "/proc/self/fd/" + std::to_string(fd); }

/// An empty pipe without a writer, as cron gives to its jobs.
bool is_used_up(int fd) {
  pollfd input{fd, POLLIN, 0};
  return ::poll(&input, 1, 0) == 1 && input.revents == POLLHUP;
}

/// It ends with its input, not with the signals that are for the job.
[[noreturn]] void copy_output(const OwnedFd& from, const OwnedFd& to) {
  sigset_t all;
  ::sigfillset(&all);
  ::sigprocmask(SIG_BLOCK, &all, nullptr);
  close_all_but({from.get(), to.get()});
  ::close_range(STDIN_FILENO, STDERR_FILENO, 0);
  std::array<char, 65536> buffer{};
  for (ssize_t got = 0; (got = ::read(from.get(), buffer.data(), buffer.size())) > 0;)
    if (!write_whole(to.get(), {buffer.data(), static_cast<std::size_t>(got)}, "")) break;
  ::_exit(0);
}

}  // namespace

StreamWatch::StreamWatch(const std::string& directory, std::int64_t taken_ns)
    : events_(::inotify_init1(IN_CLOEXEC | IN_NONBLOCK)), mark_ns_(taken_ns) {
  const bool sees_marks = ::inotify_add_watch(events_.get(), directory.c_str(), IN_CREATE) >= 0;
  for (std::size_t fd = 0; fd < watches_.size(); ++fd) {
    struct stat status {};
    ::fstat(static_cast<int>(fd), &status);
    const bool is_input = fd == STDIN_FILENO;
    if (S_ISCHR(status.st_mode) || (is_input && is_used_up(STDIN_FILENO))) continue;
    if (sees_marks && !(is_input && S_ISSOCK(status.st_mode)))
      watches_[fd] = ::inotify_add_watch(events_.get(), link_of(static_cast<int>(fd)).c_str(),
                                         IN_MASK_ADD | (is_input ? IN_ACCESS : IN_MODIFY));
    if (watches_[fd] < 0) used_after_ns_[fd] = INT64_MAX;
  }
}

// As much as the kernel queues by default, and no more: the job may write without a pause.
void StreamWatch::take_events() {
  constexpr int kMostReads = 16384;
  std::array<char, 4096> buffer{};
  for (int reads = 0; reads < kMostReads; ++reads) {
    const ssize_t got = ::read(events_.get(), buffer.data(), buffer.size());
    if (got <= 0) return;
    for (std::size_t at = 0; at < static_cast<std::size_t>(got);) {
      inotify_event event{};
      std::memcpy(&event, &buffer[at], sizeof event);
      at += sizeof event;
      take_event(event, event.len == 0 ? "" : &buffer[at]);
      at += event.len;
    }
    if (static_cast<std::size_t>(got) < buffer.size() / 2) return;
  }
}

void StreamWatch::take_event(const inotify_event& event, std::string_view name) {
  const bool some_are_lost = (event.mask & IN_Q_OVERFLOW) != 0;
  if (some_are_lost) mark_ns_ = now_ns(CLOCK_REALTIME);
  if (name.starts_with(kCheckpointMark))
    std::from_chars(name.data() + kCheckpointMark.size(), name.data() + name.size(), mark_ns_);
  for (std::size_t fd = 0; fd < watches_.size(); ++fd)
    if (watches_[fd] >= 0 && (some_are_lost || event.wd == watches_[fd]))
      used_after_ns_[fd] = std::max(used_after_ns_[fd], mark_ns_);
}

std::array<std::int64_t, 3> StreamWatch::used_after_ns() {
  take_events();
  return used_after_ns_;
}

WatchableOutputs::WatchableOutputs() {
  ino_t output_pipe = 0;
  for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) {
    struct stat status {};
    if (::fstat(stream, &status) < 0 || !S_ISFIFO(status.st_mode) ||
        ::access(link_of(stream).c_str(), R_OK) == 0)
      continue;
    Replaced one{stream, OwnedFd(::fcntl(stream, F_DUPFD_CLOEXEC, STDERR_FILENO + 1)), {}};
    if (std::exchange(output_pipe, status.st_ino) == status.st_ino) {
      ::dup2(STDOUT_FILENO, stream);
    } else {
      std::array<int, 2> ends{-1, -1};
      const bool has_pipe = ::pipe2(ends.data(), O_CLOEXEC) == 0;
      const OwnedFd reader(ends[0]);
      const OwnedFd writer(ends[1]);
      const pid_t copier = has_pipe && one.original ? ::fork() : -1;
      if (copier < 0) return;
      if (copier == 0) copy_output(reader, one.original);
      if (auto process = Pidfd::open(copier)) one.copier = *std::move(process);
      ::dup2(writer.get(), stream);
    }
    replaced_.push_back(std::move(one));
  }
}

// Not for long: what the job has left running may hold the pipe.
WatchableOutputs::~WatchableOutputs() {
  constexpr std::chrono::seconds kPatience{1};
  for (const Replaced& one : replaced_) ::dup2(one.original.get(), one.stream);
  for (const Replaced& one : replaced_)
    if (one.copier) one.copier.has_ended(kPatience);
}

}  // namespace drover::mosrun

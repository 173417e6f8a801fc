#include "remote-syscall/home/writes/background_writer.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <condition_variable>
#include <csignal>
#include <iterator>
#include <mutex>
#include <system_error>
#include <utility>

namespace drover {
namespace {

/// For a reader to make room, before the pipe is enlarged; and between two attempts at that.
constexpr std::chrono::milliseconds kFullPipePatience{20};

bool enlarge_pipe(int fd) { return fcntl(fd, F_SETPIPE_SZ, 2L * fcntl(fd, F_GETPIPE_SZ)) > 0; }

/// Leaves in a write what is behind the bytes that are `done`. The file's offset is moved to where
/// the program takes it to be.
void set_aside(BackgroundWriter::Write& write, std::size_t done) {
  write.data.erase(write.data.begin(), write.data.begin() + static_cast<std::ptrdiff_t>(done));
  const int fd = write.target->duplicate.get();
  const auto left = static_cast<off_t>(write.data.size());
  if (write.offset != WriteHead::kAtPosition) {
    write.offset += static_cast<off_t>(done);
  } else if ((fcntl(fd, F_GETFL) & O_APPEND) == 0) {
    if (const off_t end = lseek(fd, left, SEEK_CUR); end >= left) write.offset = end - left;
  }
}

/// Every loop of the deputy's that waits for long wakes up for this signal.
void wake_deputy() { kill(getpid(), SIGCHLD); }

}  // namespace

class BackgroundWriter::Queue {
 public:
  void run();

  std::mutex mutex;
  std::condition_variable has_work;
  std::condition_variable has_none;
  std::vector<Write> waiting;
  std::vector<Write> failures;
  bool busy = false;  // with some that wait, or are being made
  bool is_awaited = false;
  std::atomic<bool> stopped = false;

 private:
  void make(Write write);
  /// 0, or an errno. `done` counts the bytes.
  int write_all(const Write& write, std::size_t& done) const;

  std::chrono::steady_clock::time_point enlarge_at_;
};

bool BackgroundWriter::start() {
  if (queue_) return true;
  auto queue = std::make_shared<Queue>();
  try {
    thread_ = std::thread([queue, name = name_] {
      prctl(PR_SET_NAME, name.c_str(), 0, 0, 0);
      queue->run();
    });
  } catch (const std::system_error&) {
    return false;
  }
  queue_ = std::move(queue);
  return true;
}

void BackgroundWriter::stop() {
  const std::shared_ptr<Queue> queue = std::exchange(queue_, nullptr);
  if (!queue) return;
  std::unique_lock lock(queue->mutex);
  queue->stopped = true;
  const bool busy = queue->busy;
  lock.unlock();
  queue->has_work.notify_one();
  busy ? thread_.detach() : thread_.join();
}

void BackgroundWriter::add(std::vector<Write> writes) {
  std::unique_lock lock(queue_->mutex);
  std::ranges::move(writes, std::back_inserter(queue_->waiting));
  queue_->busy = true;
  lock.unlock();
  queue_->has_work.notify_one();
}

bool BackgroundWriter::await_idle(std::chrono::milliseconds patience) {
  if (!queue_) return true;
  std::unique_lock lock(queue_->mutex);
  queue_->is_awaited = !queue_->has_none.wait_for(lock, patience, [&] { return !queue_->busy; });
  return !queue_->is_awaited;
}

std::vector<BackgroundWriter::Write> BackgroundWriter::take_failures() {
  if (!queue_) return {};
  const std::scoped_lock lock(queue_->mutex);
  return std::exchange(queue_->failures, {});
}

void BackgroundWriter::Queue::run() {
  for (;;) {
    std::unique_lock lock(mutex);
    has_work.wait(lock, [&] { return busy || stopped; });
    if (stopped) return;
    std::vector<Write> writes = std::exchange(waiting, {});
    lock.unlock();

    enlarge_at_ = std::chrono::steady_clock::now() + kFullPipePatience;
    for (Write& write : writes) make(std::move(write));
    writes.clear();

    lock.lock();
    busy = !waiting.empty();
    if (busy) continue;
    if (std::exchange(is_awaited, false)) wake_deputy();
    lock.unlock();
    has_none.notify_one();
  }
}

void BackgroundWriter::Queue::make(Write write) {
  WriteTarget& target = *write.target;
  if (write.data.empty()) {
    // Also after a failure: what is set aside needs its offset.
    lseek(target.duplicate.get(), write.offset, SEEK_SET);
    target.settled_bytes += cost_of_write(0);
    return;
  }
  std::size_t done = 0;
  const bool is_tried = target.error == 0;
  const int error = is_tried ? write_all(write, done) : target.error.load();
  target.settled_bytes += cost_of_write(write.data.size());
  if (error == 0) return;
  target.error = error;
  if (error != EPIPE) {
    struct stat status {};
    if (is_tried && fstat(target.duplicate.get(), &status) == 0)
      target.size_at_error = status.st_size;
    set_aside(write, done);
    const std::scoped_lock lock(mutex);
    failures.push_back(std::move(write));
  }
  if (is_tried) wake_deputy();
}

// Up to PIPE_BUF bytes go into a pipe as a whole or not at all, blocking or not (pipe(7)).
int BackgroundWriter::Queue::write_all(const Write& write, std::size_t& done) const {
  const WriteTarget& target = *write.target;
  const bool is_pipe = target.kind == WriteTargetKind::kPipe;
  const int fd = (is_pipe ? target.nonblocking : target.duplicate).get();
  while (done < write.data.size() && !stopped) {
    const ByteView rest = ByteView(write.data).subspan(done);
    const ssize_t n =
        write.offset == WriteHead::kAtPosition
            ? ::write(fd, rest.data(), rest.size())
            : pwrite(fd, rest.data(), rest.size(), write.offset + static_cast<off_t>(done));
    if (n > 0) {
      done += static_cast<std::size_t>(n);
      continue;
    }
    if (n == 0 || errno != EAGAIN || !is_pipe) return n == 0 ? EIO : errno;
    if (std::chrono::steady_clock::now() >= enlarge_at_ && enlarge_pipe(fd)) continue;
    pollfd room{fd, POLLOUT, 0};
    poll(&room, 1, static_cast<int>(kFullPipePatience.count()));
  }
  return 0;
}

}  // namespace drover

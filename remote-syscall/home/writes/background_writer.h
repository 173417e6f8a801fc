// The thread of the deputy that makes collected writes, one after the other. A full pipe, or a file
// system that is frozen or behind with its disk, holds up this thread alone.
//
// A pipe that stays full for a moment is enlarged (F_SETPIPE_SZ in fcntl(2)). The program has been
// told that its bytes are in there, and its reader may be waiting for what it does next, such as
// handling a signal. Only if the pipe cannot grow do the bytes wait for the reader.
#pragma once

#include <chrono>
#include <memory>
#include <thread>
#include <vector>

#include "common/result.h"
#include "remote-syscall/home/writes/write_target.h"

namespace drover {

class BackgroundWriter {
 public:
  struct Write {
    std::shared_ptr<WriteTarget> target;
    std::int64_t offset = WriteHead::kAtPosition;
    Bytes data;
  };

  /// With the pid of the process, the thread's name. It tells the file watcher whose writes these
  /// are (migrate/checkpoint/changes/file_watcher.h), even if both have exited by the time it
  /// looks.
  static constexpr std::string_view kNamePrefix = "drover:";

  explicit BackgroundWriter(pid_t pid) : name_(std::string(kNamePrefix) + std::to_string(pid)) {}
  BackgroundWriter(const BackgroundWriter&) = delete;
  BackgroundWriter& operator=(const BackgroundWriter&) = delete;
  ~BackgroundWriter() { stop(); }

  /// Starts the thread unless it runs: whether it does. It has the caller's signal mask, which
  /// must block SIGPIPE and SIGXFSZ.
  bool start();
  /// Drops what has not been written. Does not wait for a write that is under way.
  void stop();

  /// Only when started. When a write fails, the process gets a SIGCHLD.
  void add(std::vector<Write> writes);
  /// Whether all is done within that time, and no target is held any more. If not, the process gets
  /// a SIGCHLD when it is.
  bool await_idle(std::chrono::milliseconds patience);
  /// What is left of writes that have failed, and those to the same target behind them. Each has
  /// its place in the file, unless it appends. Not of a pipe without a reader: there the bytes are
  /// lost as if they had been in it.
  std::vector<Write> take_failures();

 private:
  class Queue;

  std::string name_;
  std::shared_ptr<Queue> queue_;  // the thread may outlive this
  std::thread thread_;
};

}  // namespace drover

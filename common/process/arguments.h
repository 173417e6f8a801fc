// The arguments of processes, as ps(1) shows them.
//
// Tools read /proc/PID/cmdline themselves, so the kernel decides who may see them
// (proc_pid_cmdline(5), and hidepid in proc(5)). A process that is away keeps these pages at home.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstddef>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace drover {

/// argv, with the program first: any bytes. Empty if it is not known.
using Arguments = std::vector<std::string>;

/// To read the file the kernel takes the lock of the process's address space (access_remote_vm in
/// fs/proc/base.c), which one that waits for a dead file server may hold for good. So a thread
/// reads, and is left behind if it blocks.
class ArgumentReader {
 public:
  /// `patience` is for each process.
  explicit ArgumentReader(std::string root = "/proc",
                          std::chrono::milliseconds patience = std::chrono::seconds(1))
      : root_(std::move(root)), patience_(patience) {}

  /// Those of each process, in the order of `pids`. A process that has blocked a thread is not
  /// tried again while it does.
  std::vector<Arguments> read(std::span<const pid_t> pids);

  /// Of one process; the rest is cut off.
  static constexpr std::size_t kMostBytes = 64 << 10;
  /// After so many processes that block, one read() gives up on the rest.
  static constexpr int kMostWaits = 3;
  /// While so many threads are blocked, nothing is read.
  static constexpr std::size_t kMostBlocked = 64;

 private:
  struct Batch;
  std::vector<Arguments> read_until_blocked(std::span<const pid_t> pids);

  std::string root_;
  std::chrono::milliseconds patience_;
  std::map<pid_t, std::weak_ptr<Batch>> blocked_;  // each expires with its thread
};

/// One line of any bytes: the program without its directory, which would leave no room for the
/// rest, and its arguments. `name` if there are none.
std::string command_line(const Arguments& arguments, std::string_view name);

}  // namespace drover

// Opens /proc/PID/map_files for a CRIU that runs in a user namespace. The kernel allows that only
// with a capability in the first one (proc_pid_map_files(5)). Without it CRIU goes by the names of
// mapped files (vma_get_mapfile_user in its proc_parse.c), and so fails for deleted ones, as each
// of Python's semaphores, and on overlayfs.
//
// CRIU's openat(2) calls are held by seccomp (seccomp_unotify(2)), and those for such a link are
// made by a thread of ours. It opens no more than the CRIU of a job's first run can.
#pragma once

#include <memory>
#include <thread>

#include "common/local/socket.h"
#include "common/result.h"

namespace drover::checkpoint {

class MapFilesProxy {
 public:
  static Result<std::unique_ptr<MapFilesProxy>> start();
  MapFilesProxy(const MapFilesProxy&) = delete;
  MapFilesProxy& operator=(const MapFilesProxy&) = delete;
  /// Waits until all who use it have ended.
  ~MapFilesProxy();

  /// In a child of ours, once: it uses the proxy from now on, and so do its children.
  Status use();

 private:
  explicit MapFilesProxy(LocalSocket to_thread) : to_thread_(std::move(to_thread)) {}

  LocalSocket to_thread_;
  std::thread thread_;
};

}  // namespace drover::checkpoint

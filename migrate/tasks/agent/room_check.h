// Sums up what a log needs of each file system.
#pragma once

#include <map>
#include <string>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class RoomCheck {
 public:
  /// `path` need not exist yet. False once there is too little.
  bool take(const std::string& path, std::uint64_t bytes, std::uint64_t inodes);
  bool take(int fd, std::uint64_t bytes) { return room_of(fd).take(bytes, 0); }

 private:
  struct Room {
    std::uint64_t bytes = UINT64_MAX, inodes = UINT64_MAX;

    bool take(std::uint64_t more_bytes, std::uint64_t more_inodes);
  };

  Room& room_of(int fd);

  std::map<dev_t, Room> by_device_;
  std::map<std::string, Room*> by_directory_;
};

}  // namespace drover::tasks

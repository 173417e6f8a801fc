// Home's side of read-ahead (docs/internals/protocol.md, "Look-ahead"). It moves no offset: the
// guest tells later how far the program has read. So nobody else may use the open file description
// meanwhile.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>

#include "common/net/secure_channel.h"
#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/home/ahead/settled_files.h"
#include "remote-syscall/home/files/files.h"

namespace drover {

class HomeReadAhead {
 public:
  /// Whether a thread of P is in a call that uses the offset of a descriptor.
  using IsInUse = std::function<bool(int fd)>;

  /// Both outlive this.
  HomeReadAhead(pid_t pid, HomeFiles& files, const SettledFiles& settled)
      : pid_(pid), files_(files), settled_(settled) {}

  /// Answers by a kRead. False: nothing is read ahead, and nothing has been sent.
  /// `before_news` is called between the read and that answer.
  Result<bool> serve(const ReadAsked& asked, const IsInUse& is_in_use, SecureChannel& guest,
                     const std::function<Status()>& before_news);
  /// Answers that nothing is read ahead.
  static Status refuse(const ReadAsked& asked, SecureChannel& guest);
  /// Sets the offset of a descriptor to where the program has read. False if another process has
  /// moved it meanwhile, so that both may have read the same.
  bool seek(int fd, std::int64_t position);
  /// The process has been killed: tells its ancestors' descriptors how far it had read.
  void catch_up_shared(const CatchUp& message);
  /// The number is another file's now.
  void forget(int fd) { streams_.erase(fd); }
  /// Before an ancestor can go on: a duplicate would keep its locks.
  void forget_all() { streams_.clear(); }

 private:
  /// The last one of a descriptor.
  struct Stream {
    std::uint64_t id = 0;
    timespec changed{};       // the file's ctime
    std::int64_t offset = 0;  // of the open file description
    OwnedFd shared;           // that description, if an ancestor has it too
  };

  bool read(const ReadAsked& asked, ReadHead& head);
  bool has_no_duplicate(int fd) const;
  bool is_only_reader(int fd, std::int64_t bytes_left);

  pid_t pid_;
  HomeFiles& files_;
  const SettledFiles& settled_;
  std::map<int, Stream> streams_;
  Bytes buffer_;
  std::size_t size_read_ = 0;
  std::chrono::steady_clock::time_point next_search_;  // for holders
};

}  // namespace drover

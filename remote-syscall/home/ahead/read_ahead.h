// Home's side of read-ahead (docs/protocol.md, "Look-ahead"). It moves no offset: the guest tells
// later how far the program has read. So nobody else may use the open file description meanwhile.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>

#include "common/net/secure_channel.h"
#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/home/ahead/settled_files.h"
#include "remote-syscall/home/files.h"

namespace drover {

class HomeReadAhead {
 public:
  /// Whether a thread of P is in a call that uses the offset of a descriptor.
  using IsInUse = std::function<bool(int fd)>;

  /// Both outlive this.
  HomeReadAhead(pid_t pid, HomeFiles& files, const SettledFiles& settled)
      : pid_(pid), files_(files), settled_(settled) {}

  /// Answers by a kRead. False: nothing is read ahead, and nothing has been sent.
  /// `tell_earlier` is called between the read and that answer.
  Result<bool> serve(const ReadAsked& asked, const IsInUse& is_in_use, SecureChannel& guest,
                     const std::function<Status()>& tell_earlier);
  /// Answers that nothing is read ahead.
  static Status refuse(const ReadAsked& asked, SecureChannel& guest);

 private:
  bool read(const ReadAsked& asked, ReadHead& head);
  bool has_no_duplicate(int fd) const;
  bool is_only_reader(int fd, std::int64_t bytes_left);

  pid_t pid_;
  HomeFiles& files_;
  const SettledFiles& settled_;
  Bytes buffer_;
  std::size_t size_read_ = 0;
  std::chrono::steady_clock::time_point next_search_;  // for holders
};

}  // namespace drover

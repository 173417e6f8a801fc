// The deputy's descriptor of a file of P's, which may be remote (MountTable::is_remote). Then any
// call can wait for another machine, even close(2), and is made by the user thread.
#pragma once

#include <sys/stat.h>
#include <unistd.h>

#include <span>
#include <utility>

#include "common/owned_fd.h"
#include "common/process/user_thread.h"

namespace drover {

class HomeFile {
 public:
  HomeFile() = default;
  HomeFile(OwnedFd fd, bool is_remote) : fd_(std::move(fd)), is_remote_(is_remote) {}
  HomeFile(HomeFile&&) = default;
  HomeFile& operator=(HomeFile&& other) noexcept {
    std::swap(fd_, other.fd_);
    std::swap(is_remote_, other.is_remote_);
    return *this;
  }
  ~HomeFile() {
    if (fd_ && is_remote_) user_thread::run([this] { fd_.reset(); });
  }

  explicit operator bool() const { return static_cast<bool>(fd_); }
  bool is_remote() const { return is_remote_; }
  /// For calls that ask no server.
  const OwnedFd& fd() const { return fd_; }
  int get() const { return fd_.get(); }

  bool read_status(struct stat& status) const {
    return user_thread::call(is_remote_, [&] { return fstat(get(), &status) == 0; });
  }
  /// As pread(2).
  ssize_t read_at(off_t offset, std::span<std::byte> into) const {
    return user_thread::call(is_remote_,
                             [&] { return pread(get(), into.data(), into.size(), offset); });
  }

 private:
  OwnedFd fd_;
  bool is_remote_ = false;
};

}  // namespace drover

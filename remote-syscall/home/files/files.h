// Calls on regular files that the deputy executes by itself, without a stop of P: on a duplicate
// of P's descriptor (pidfd_getfd(2)), which is the same open file description, with the same
// offset, flags and locks.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "common/process/pidfd.h"
#include "remote-syscall/home/files/mount_table.h"
#include "remote-syscall/table/marshal.h"
#include "remote-syscall/table/syscall_table.h"

namespace drover {

class HomeFiles {
 public:
  /// The other processes that have an open file description of P's.
  struct Holders {
    std::vector<pid_t> others;
    bool may_read = false;      ///< at any time, as far as is known
    std::string children = {};  ///< theirs, to whom they may have passed it on
  };

  /// Of a process that we trace, whose threads share their descriptors.
  explicit HomeFiles(pid_t pid);

  /// Executes a call, if it is read, pread64, lseek or fstat of a regular file of a local file
  /// system, would come to the same in P, and need not wait for the disk: the value is its result,
  /// `out` what it has written for the caller (into the first of the request's out ranges).
  /// Nothing: P is to execute it, and nothing has happened. Writes are P's: a file system that is
  /// frozen or behind with its disk would hold the deputy, and its heartbeats, for as long.
  std::optional<std::int64_t> execute(const CallRequest& request, Bytes& out);
  /// Whether it is the handler of one of those four.
  static bool executes(HomeHandler handler);
  /// Whether a descriptor of P's is a regular file's, of a local file system.
  bool is_regular(int fd) { return file(fd) != nullptr; }
  /// Our duplicate of it, if it is; valid until the next call of this object.
  const OwnedFd* regular(int fd);
  /// A duplicate of it that is the caller's, if it is.
  OwnedFd duplicate_of_regular(int fd);
  /// The same of one that is known to be of no file server's.
  OwnedFd duplicate(int fd) const;
  /// Not if P is in another user namespace.
  bool can_duplicate() const { return pidfd_.valid(); }
  /// Whether P's descriptor is still of the same open file description.
  bool is_still(int fd, const OwnedFd& duplicate) const;

  /// To be called before P executes a call: duplicates of what it closes or replaces are closed,
  /// because they would keep locks and the ban on executing a file that is being written.
  void before_in_p(const CallRequest& request);
  void forget(int fd);
  void forget_all();

  /// To be filled in by who finds it out.
  std::optional<Holders>& holders(int fd) { return holders_[fd]; }
  /// P has just opened it: nobody else has it.
  void note_opened(int fd) { holders_[fd].emplace(); }
  /// P has a new child, which may keep descriptors.
  void note_child() { holders_.clear(); }

  MountTable& mounts() { return mounts_; }

 private:
  struct File {
    OwnedFd fd;              // none: P is to execute its calls
    bool in_memory = false;  // all of the file system
  };

  File* file(int fd);
  std::optional<File> inspect(int fd);
  bool is_on_other_file_system(std::uint64_t mount);
  static std::optional<std::int64_t> seek(const File& file, const CallRequest& request);
  static std::optional<std::int64_t> stat(const File& file, const CallRequest& request, Bytes& out);
  static std::optional<std::int64_t> read(const File& file, const CallRequest& request,
                                          bool positioned, Bytes& out);

  pid_t pid_;
  Pidfd pidfd_;
  std::map<int, File> files_;
  std::map<int, std::optional<Holders>> holders_;
  MountTable mounts_;
};

}  // namespace drover

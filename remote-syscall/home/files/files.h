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
#include "common/process/user_namespace.h"
#include "remote-syscall/home/files/home_file.h"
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
  bool is_regular(int fd) { return local_file(fd) != nullptr; }
  /// A duplicate of it that is the caller's, if it is.
  OwnedFd duplicate_of_regular(int fd);
  /// Our duplicate of it, also if it is remote and open only for reading; valid until the next call
  /// of this object.
  const HomeFile* readable(int fd);
  /// The same as the caller's own.
  HomeFile duplicate_of_readable(int fd);
  /// The same of any.
  OwnedFd duplicate(int fd) const;
  bool can_duplicate() const { return pidfd_.valid(); }
  /// From now on P executes all calls.
  void give_up_duplicates() { pidfd_.reset(); }
  /// Makes a status that we have got into the one that P would get.
  void show_as_to_process(struct stat& status) const { owners_.translate(status); }
  /// Whether P's descriptor is still of the same open file description.
  bool is_still(int fd, const OwnedFd& duplicate) const;

  /// To be called before P executes a call: duplicates of what it closes or replaces are closed,
  /// because they would keep locks and the ban on executing a file that is being written.
  void before_in_p(const CallRequest& request);
  void forget(int fd);
  void forget_all();
  /// Keeps what is known of its holders.
  void drop_duplicate(int fd) { files_.erase(fd); }

  /// To be filled in by who finds it out.
  std::optional<Holders>& holders(int fd) { return holders_[fd]; }
  /// P has just opened it: nobody else has it.
  void note_opened(int fd) { holders_[fd].emplace(); }
  /// P has a new child, which may keep descriptors.
  void note_child() { holders_.clear(); }

  MountTable& mounts() { return mounts_; }

 private:
  struct File {
    HomeFile fd;             // none: P is to execute its calls
    bool in_memory = false;  // all of the file system
  };

  File* file(int fd);
  File* local_file(int fd);
  std::optional<File> inspect(int fd);
  static std::optional<std::int64_t> seek(const File& file, const CallRequest& request);
  std::optional<std::int64_t> stat(const File& file, const CallRequest& request, Bytes& out) const;
  static std::optional<std::int64_t> read(const File& file, const CallRequest& request,
                                          bool positioned, Bytes& out);

  pid_t pid_;
  Pidfd pidfd_;
  InnerOwners owners_;
  std::map<int, File> files_;
  std::map<int, std::optional<Holders>> holders_;
  MountTable mounts_;
};

}  // namespace drover

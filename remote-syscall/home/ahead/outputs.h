// Home's side of calls on empty files and of redirections (docs/internals/protocol.md, "Empty files
// and redirections").
//
// A child may have the same file, and write to it at any time. So a truncation that was answered on
// the node is not repeated: it counts as made while the file was empty, when all that it does is to
// set mtime and ctime.
#pragma once

#include <map>
#include <optional>
#include <span>

#include "common/process/injection/injection.h"
#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/ahead/output_notes.h"
#include "remote-syscall/home/files/files.h"

namespace drover {

class HomeOutputs {
 public:
  /// Both outlive this.
  HomeOutputs(const ForeignMemory& memory, HomeFiles& files) : memory_(memory), files_(files) {}

  /// Any call of P's is about to get its reply.
  void note_call(const CallRequest& request);
  /// The kOutputNotes for one that is done, if there is anything to tell. No other thread may be
  /// changing descriptors.
  std::optional<Bytes> notes_after(const CallRequest& request, std::int64_t result);
  /// The descriptor of the empty file that the call of the last notes has opened, if it is P's own.
  std::optional<int> new_file() const { return new_file_; }
  /// Makes steps of the kinds kRedirect and kTouch, by a thread that is stopped.
  Status make(std::span<const FileStep> steps, Injection& injection, const Scratch& scratch);
  /// P is making them, which takes long if a file system is frozen.
  bool is_waiting() const { return waiting_; }

 private:
  /// A file without a name that the process has truncated, as it does to use it again.
  struct Emptied {
    timespec changed{};  // its ctime then: with another one, a note would tell of others
    int replies_left = 0;
  };

  std::optional<EmptyFile> describe(int fd);
  void note_truncation(int fd);
  bool may_redirect(int source, int stream);
  bool has_own_descriptors();
  bool owns(const struct stat& file);

  const ForeignMemory& memory_;
  HomeFiles& files_;
  std::map<int, Emptied> emptied_;  // by descriptor
  std::optional<int> new_file_;
  std::optional<bool> has_own_descriptors_;
  std::optional<bool> uses_record_locks_;
  std::optional<std::uint64_t> user_;
  bool waiting_ = false;
};

}  // namespace drover

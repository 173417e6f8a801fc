// What a task does to the contents of regular files. Results are as in view.h.
#pragma once

#include "migrate/tasks/host/view.h"

namespace drover::tasks {

class FileAccess {
 public:
  /// That one task may have fetched, from the node's cache too.
  static constexpr std::uint64_t kMostReadBytes = 1 << 30;
  /// In the flags of an open by execve(2) (__FMODE_EXEC in the kernel's include/linux/fs.h).
  static constexpr unsigned kOpenToExecute = 0x20;

  explicit FileAccess(View& view) : view_(view) {}

  /// The open that `has_created` a file needs no permission.
  int open(Inode& file, unsigned flags, bool has_created);
  void release(Inode& file);
  /// Whose calls follow.
  void set_caller(std::uint32_t thread) { caller_ = thread; }

  int read(Inode& file, std::uint64_t offset, std::uint32_t size, std::string& into);
  int write(Inode& file, std::uint64_t offset, std::string_view bytes, bool appends);
  /// `kind`: TRUNCATE or ALLOCATE.
  int resize(wire::Effect::Kind kind, Inode& file, std::uint64_t size);
  /// Of a directory, too.
  void sync(const Inode& inode);
  int lock(Inode& file, std::uint64_t owner);

  /// The caller learns the file's size and times.
  void examine(Inode& file);
  /// The caller learns the offset of a descriptor that it has for writing.
  void tell_offset(Inode& file);

  /// Whether the program of the held process has been executed.
  bool has_executed() const { return has_executed_; }
  /// Where the next write to an inherited file belongs.
  std::uint64_t stream_offset(int index) const;
  /// As Outcome::measured.
  std::uint64_t measured_streams() const { return measured_streams_; }

 private:
  /// An inherited file that is written, as a rule by other processes too. Its size and offset are
  /// facts, except where libraries ask by themselves, before their program has written: stdio for
  /// the size of its buffer, and interpreters for the offsets of all standard streams. A program
  /// that used those answers would have a race at home, too.
  struct Stream {
    std::uint64_t offset = 0;
    std::set<std::uint32_t> writers{};          // threads, since their last exec
    std::optional<std::uint64_t> written_at{};  // the count of opens at its last write
  };

  bool has_written(const Stream& stream) const;
  void note_reading(Inode& file);
  int check_program(const Inode& file);
  int write_stream(Inode& file, std::uint64_t offset, std::string_view bytes, bool appends);
  int begin_change(Inode& file, std::uint64_t end);
  int read_home(Inode& file, std::uint64_t offset, std::uint64_t size, std::string& into);
  std::int64_t end_change(Inode& file, std::uint64_t size, std::uint64_t from, std::uint64_t to);

  View& view_;
  std::uint64_t read_bytes_ = 0;
  bool has_executed_ = false;
  std::uint32_t caller_ = 0;
  std::uint64_t opens_ = 0, measured_streams_ = 0;
  std::map<int, Stream> streams_;  // those that have been opened
};

}  // namespace drover::tasks

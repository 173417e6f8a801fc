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

  int read(Inode& file, std::uint64_t offset, std::uint32_t size, std::string& into);
  int write(Inode& file, std::uint64_t offset, std::string_view bytes, bool appends);
  /// `kind`: TRUNCATE or ALLOCATE.
  int resize(wire::Effect::Kind kind, Inode& file, std::uint64_t size);
  /// Of a directory, too.
  void sync(const Inode& inode);
  int lock(Inode& file, std::uint64_t owner);

  /// That thread learns the file's size and times.
  void examine(Inode& file, std::uint32_t thread);
  /// It is about to, and perhaps not for their sake.
  void expect_question(const Inode& file, std::uint32_t thread, Asker asker);
  /// The task learns the offset of a descriptor that it has for writing.
  void tell_offset(Inode& file);

  /// Whether the program of the held process has been executed.
  bool has_executed() const { return has_executed_; }
  /// Where the next write to an inherited file belongs.
  std::uint64_t stream_offset(int index) const;
  /// As Outcome::measured.
  std::uint64_t measured_streams() const { return measured_streams_; }

 private:
  void note_reading(Inode& file);
  int check_program(const Inode& file);
  int write_stream(Inode& file, std::uint64_t offset, std::string_view bytes, bool appends);
  int begin_change(Inode& file, std::uint64_t end);
  int read_home(Inode& file, std::uint64_t offset, std::uint64_t size, std::string& into);
  std::int64_t end_change(Inode& file, std::uint64_t size, std::uint64_t from, std::uint64_t to);

  View& view_;
  std::uint64_t read_bytes_ = 0;
  bool has_executed_ = false;
  std::uint64_t measured_streams_ = 0;
  std::map<int, std::uint64_t> stream_offsets_;    // of those that have been opened
  std::map<std::uint32_t, const Inode*> excused_;  // by thread: whose size it is not after
};

}  // namespace drover::tasks

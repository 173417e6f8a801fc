// What a task has changed and printed, in its order, and the bytes of the files that it has
// written.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "migrate/tasks/task.h"

namespace drover::tasks {

wire::Effect path_effect(wire::Effect::Kind kind, std::string path, std::uint64_t number = 0,
                         std::string data = {});

class ChangeLog {
 public:
  /// Temporary files count while they exist.
  static constexpr std::uint64_t kMostHeldBytes = 2 * kMostLogBytes;

  /// The content of a file from `begin` on. What comes before is still home's.
  struct File {
    std::uint64_t begin = 0;
    std::string bytes;
    std::size_t opened_at = 0;           ///< in the log
    std::vector<std::size_t> referring;  ///< writes whose data is only in `bytes`
    bool is_dropped = false;
    bool appends = false;
  };

  void add(wire::Effect effect);
  void add_output(std::uint64_t stream, std::string_view bytes);

  /// `opening`: CREATE or OPEN, of a file that has so many bytes at home.
  void open(wire::Effect opening, std::uint64_t size);
  /// Null if it has not been opened.
  const File* find(std::uint64_t file) const;
  /// Supplies what comes before File::begin.
  void complete(std::uint64_t file, const std::string& head);
  /// Not before File::begin.
  void write(std::uint64_t file, std::uint64_t offset, std::string_view bytes, std::int64_t now_ns);
  /// `kind`: TRUNCATE or ALLOCATE.
  void resize(wire::Effect::Kind kind, std::uint64_t file, std::uint64_t size, std::int64_t now_ns);
  /// Nobody at home is to see its content.
  void drop(std::uint64_t file);
  void mark_appending(std::uint64_t file) { files_.at(file).appends = true; }

  bool empty() const { return entries_.empty(); }
  std::uint64_t held_bytes() const { return held_bytes_; }
  bool has_room(std::uint64_t bytes) const;
  /// Whether the task has created, removed or changed that name.
  bool has_touched(const std::string& path) const { return touched_.contains(path); }

  /// `passing`: names that were missing at home, and are again. They may be locks, so those that
  /// can be become claims, which home holds throughout the commit.
  void claim(const std::set<std::string>& passing);
  bool was_opened_under_claim(std::uint64_t file) const;
  /// Moves claims and effects there. `seen_ns`: the latest time of its own that the task has seen.
  void finish(wire::Log& log, std::int64_t seen_ns);

 private:
  struct Entry {
    wire::Effect effect;
    std::uint64_t length = 0;  // of a write that refers to its file
  };
  struct Span {
    std::size_t first = 0, last = 0;
  };

  void copy_referred(File& file, std::uint64_t from, std::uint64_t to);
  void set_size(File& file, std::uint64_t size);

  std::vector<Entry> entries_;
  std::map<std::uint64_t, File> files_;
  std::set<std::string> touched_;
  std::map<std::string, Span> claims_;
  std::uint64_t held_bytes_ = 0;
};

}  // namespace drover::tasks

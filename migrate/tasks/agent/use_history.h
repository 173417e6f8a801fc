// Which of the user's files tasks have used, so that the next ones need not ask for them one by
// one. Any thread may use it.
//
// A kind of task in one directory has a record of the system's files that it uses, and of others
// that two of its tasks have used. Each command has a record of the rest.
#pragma once

#include <list>
#include <map>
#include <mutex>
#include <unordered_map>
#include <unordered_set>

#include "migrate/tasks/task.h"

namespace drover::tasks {

class UseHistory {
 public:
  /// As which an agent inherits its user's file.
  static constexpr int kDescriptor = 4;
  /// Of one record, and of one file in it. Further ones are not remembered.
  static constexpr int kMostUses = 4096, kMostParts = 1024;
  /// Of all records. Beyond, those go that have been unused for longest.
  static constexpr std::size_t kMostBytes = 8 << 20;
  /// When the history is loaded, a kind forgets what so many of its tasks in a row have not used.
  static constexpr std::uint64_t kMostTasksWithoutUse = 256;

  /// Jobs that may use other nodes have other records.
  struct Keys {
    static Keys of(const wire::AgentOrder& order);
    std::uint64_t kind = 0, command = 0;
  };
  /// For one node: by the key of a kind, how many of its uses it has been offered.
  using Offered = std::map<std::uint64_t, int>;

  /// Starts empty if `file` is not valid, or does not hold a history.
  explicit UseHistory(OwnedFd file);

  /// What the task is likely to use, less what the node has been offered for its kind.
  struct Expected {
    std::vector<wire::Use> of_kind, of_command;
  };
  Expected expected(const Keys& keys, Offered& offered);
  /// A task has ended with these facts.
  void note(const Keys& keys, const wire::Log& log);
  /// Into the file, if anything has been noted. A failure loses only the history.
  void save();

 private:
  struct Record {
    wire::UseRecord stored;
    std::unordered_map<std::uint64_t, int> places;  // in its uses
    std::size_t bytes = 0;
  };

  void note_use(Record& kind, Record& command, std::string_view path, const wire::Fact* fact);
  Record& record(std::uint64_t key);
  void add(Record& record, wire::Use use);
  void trim();

  const OwnedFd file_;
  std::mutex mutex_;           // for the rest, and the file
  std::list<Record> records_;  // the last one used comes last
  std::unordered_map<std::uint64_t, std::list<Record>::iterator> by_key_;
  std::unordered_set<std::uint64_t> used_once_;  // by a kind
  std::size_t bytes_ = 0;
  bool has_news_ = false;
};

}  // namespace drover::tasks

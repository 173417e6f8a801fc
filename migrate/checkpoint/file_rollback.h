// Puts the files of a job back as a checkpoint has recorded them (file_records.h), or says which
// one stands in the way. Nothing is lost: what is cut off or replaced is kept.
#pragma once

#include <string>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/store.h"

namespace drover::checkpoint {

class FileRollback {
 public:
  /// Changes nothing. `checkpoint` outlives the result.
  static Result<FileRollback> plan(const Checkpoint& checkpoint);

  /// Whether `apply` would keep anything.
  bool keeps_something() const;
  /// What is kept goes into the new directory `kept`, by the files' paths, and is on disk before
  /// any file is changed. If this is cut short, a new plan does the rest.
  Status apply(const std::string& kept) const;

 private:
  enum class Action { kNone, kCutBack, kReplace, kCreate };
  struct Step {
    const JobFile* file;
    Action action;
  };

  explicit FileRollback(const Checkpoint& checkpoint) : checkpoint_(&checkpoint) {}
  static Result<Action> action_for(const JobFile& file);
  static Status keep(const Step& step, const std::string& kept);
  Status change(const Step& step) const;

  const Checkpoint* checkpoint_;
  std::vector<Step> steps_;
};

}  // namespace drover::checkpoint

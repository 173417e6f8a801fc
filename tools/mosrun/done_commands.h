// mosrun --resume: the commands that the job log has as done, held against those of the file. They
// are known by their line numbers, so an edit that changes or moves one would have a command
// skipped that never ran, or one run twice. That is an error; all other edits are welcome.
#pragma once

#include <cstddef>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "common/result.h"
#include "tools/mosrun/command_reader.h"

namespace drover::mosrun {

class DoneCommands {
 public:
  /// Commands are compared by a hash, without the white space around them: a log may have millions.
  struct Entry {
    Entry(std::size_t number, std::string_view command, bool done, bool has_newline);

    std::size_t line;
    std::size_t hash;
    unsigned length;
    bool is_done;
    bool may_be_cut;  ///< by a crash or a full disk
  };

  DoneCommands() = default;
  /// In the order of the log. Of different commands with one number, the last counts.
  explicit DoneCommands(std::vector<Entry> entries);

  /// Whether the command is to be skipped. To be asked about all commands, in their order.
  Result<bool> is_done(const FileCommand& command);
  /// After the last: an error if a command of a later line has moved up. Then they may be asked
  /// about again.
  Status end_of_file();

 private:
  using LinesByHash = std::unordered_map<std::size_t, std::size_t>;

  Status pass_entries_before(std::size_t line);

  std::vector<Entry> entries_;  // those that are done, by line
  std::size_t next_ = 0;
  LinesByHash vanished_;  // entries whose lines have no command now
  LinesByHash to_run_;    // commands before the last entry's line that are not done
};

}  // namespace drover::mosrun

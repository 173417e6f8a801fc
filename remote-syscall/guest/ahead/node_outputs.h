// Calls on descriptors that are open for writing which change nothing for others: those on an empty
// file, and switching a standard stream between files that stay open (docs/internals/protocol.md,
// "Empty files and redirections"). Look-ahead and read-ahead have only read-only descriptors.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <vector>

#include "remote-syscall/ahead/messages.h"
#include "remote-syscall/ahead/output_notes.h"
#include "remote-syscall/guest/shortcuts/shortcut.h"

namespace drover {

class NodeOutputs {
 public:
  /// `body` outlives this.
  explicit NodeOutputs(Body& body) : body_(body) {}

  /// Has to see every call before a shortcut for writes does.
  ShortAnswer answer(const HeldCall& call);
  /// A call is sent home. `is_alone`: no other thread is in one that may change something.
  void note_call(const HeldCall& call, bool is_alone);
  void note_reply(std::int32_t tid);
  /// A write has been answered on the node, perhaps after the notes that are on their way.
  void note_write() { last_.reset(); }
  /// Ignores them if the process has made another call since the one that they follow.
  void take(const OutputNotes& notes);

  /// The process has news, or others have news of it.
  void forget_files() { files_.clear(); }
  /// All but what P lacks.
  void forget_all();
  /// Whether P lacks something.
  bool is_ahead() const { return !untold_.empty(); }
  /// Appends what P has to do to catch up.
  void tell(std::vector<FileStep>& steps);

 private:
  struct LastCall {
    std::int32_t tid = 0;
    CallArguments arguments{};
    Shortcut::Clock::time_point sent;
    bool is_alone = false;
    bool has_reply = false;
  };

  ShortAnswer redirect(int source, int stream);
  ShortAnswer answer_of_empty(const HeldCall& call, const EmptyFile& file);
  void forget_descriptor(int fd);

  Body& body_;
  std::optional<LastCall> last_;  // of the process
  std::vector<EmptyFile> files_;
  Shortcut::Clock::time_point files_expire_;
  std::set<ino_t> without_status_;
  std::set<int> sources_;  // open, and fit to become a standard stream
  /// Standard streams that are duplicates of a source and have not been used since, so that they
  /// have neither credit for writes nor FD_CLOEXEC.
  std::map<int, int> source_of_;
  std::map<int, FileStep> untold_;  // the last for each descriptor; none depends on another
};

}  // namespace drover

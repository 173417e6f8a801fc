// Answers nodes' questions about files, with the rights of this process. Any thread may use it.
//
// A file is *ordinary* if a view can foresee what changing it does: it has no ACL, is neither
// immutable nor append-only, and lies on a writable file system with POSIX names, links and modes.
#pragma once

#include "migrate/image/known_digests.h"
#include "migrate/tasks/agent/change_hints.h"

namespace drover::tasks {

class FileServer {
 public:
  explicit FileServer(ChangeHints& hints);

  wire::Answer answer(ChangeHints::Node node, const wire::Question& question) const;

 private:
  Status look_up(ChangeHints::Node node, const std::string& path, wire::Answer& answer) const;
  Status read(const wire::Question& question, wire::Answer& answer) const;

  ChangeHints& hints_;
  KnownDigests digests_;
};

}  // namespace drover::tasks

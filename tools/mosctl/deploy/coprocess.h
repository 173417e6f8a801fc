// A child that we talk to through its standard streams.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover::mosctl {

class Coprocess {
 public:
  /// Without our terminal it can ask nothing there, and gets no Ctrl-C.
  enum class Terminal { kNone, kShared };

  /// The program is searched in PATH. Its standard error is mixed into its output.
  static Result<std::unique_ptr<Coprocess>> start(const std::vector<std::string>& words,
                                                  Terminal terminal);
  Coprocess(const Coprocess&) = delete;
  Coprocess& operator=(const Coprocess&) = delete;
  ~Coprocess() { finish(); }

  Status send(std::string_view bytes);
  /// Empty at the end of its output.
  Result<std::string> receive(std::chrono::steady_clock::time_point deadline);
  /// Ends its input, and kills it unless it exits soon. Returns whether its exit status was 0.
  bool finish();

 private:
  Coprocess(pid_t pid, OwnedFd streams) : pid_(pid), streams_(std::move(streams)) {}

  pid_t pid_;
  OwnedFd streams_;
};

}  // namespace drover::mosctl

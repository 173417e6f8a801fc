// The user's terminal, shared by the threads that serve the hosts.
#pragma once

#include <mutex>
#include <string>

#include "common/result.h"

namespace drover::mosctl {

class Console {
 public:
  /// Prints "HOST: text" on stdout.
  void report(const std::string& host, std::string_view text);
  void report_error(const std::string& host, const Error& error);

  /// Whether there is a terminal to ask on.
  static bool can_ask();
  /// While the result exists, no other thread prints or asks.
  [[nodiscard]] std::unique_lock<std::mutex> reserve() { return std::unique_lock(mutex_); }
  /// Reads a line without echo. The console must be reserved.
  static Result<std::string> ask_password(const std::string& prompt);

 private:
  std::mutex mutex_;
};

}  // namespace drover::mosctl

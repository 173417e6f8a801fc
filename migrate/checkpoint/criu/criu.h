// CRIU as a child process that is told what to do by its RPC (https://criu.org/RPC). It gets no
// environment and reads no configuration file: either can make it load code or run scripts.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/criu.pb.h"

namespace drover::checkpoint {

/// In the directory of the images.
inline constexpr char kCriuLog[] = "criu.log";

struct CriuRun {
  std::string program;
  int images = -1;          ///< their directory
  std::vector<int> kept{};  ///< descriptors that CRIU gets under the same numbers
  /// Called in the child before anything else. If it has joined a pid namespace, CRIU runs there.
  std::function<Status()> prepare{};
  /// Called at each of CRIU's steps (https://criu.org/Action_scripts), which waits for it. After an
  /// error CRIU undoes what it has done.
  std::function<Status(const criu::Notification&, criu::Options& answer)> notified{};
  /// Called each second in which CRIU is silent. After an error CRIU is killed, which a dump must
  /// never be.
  std::function<Status()> check{};
};

/// Runs one request to its end, with the options that all of Drover's have. An error of `notified`
/// comes back as it is, and one of CRIU's as kUnexpected.
Status run_criu(const CriuRun& run, criu::Request request);

/// A line of CRIU's log without its time and its place in the source.
std::string plain_criu_error(std::string_view line);

}  // namespace drover::checkpoint

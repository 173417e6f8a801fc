// What the borrowd of home and that of a host tell each other, through the standard streams of ssh
// or srun:
//
//   @drover TASK VERB SIZE WORDS \n  SIZE bytes  \n
//
// Other lines are ignored, since login scripts may print. srun(1) gives its input to all its tasks
// and merges their output by lines, so TASK says which one is meant, and a host sends bytes only if
// it is the only task.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "common/result.h"

namespace drover::borrow {

namespace verb {
// From a host.
inline constexpr char kShell[] = "shell";  ///< TASKS has|lacks; of the programs (bootstrap.h)
inline constexpr char kHello[] = "hello";  ///< MACHINE KEY-LINE, with the addresses to try
inline constexpr char kNote[] = "note";    ///< a warning for the user
inline constexpr char kUp[] = "up";        ///< its daemons run
inline constexpr char kBye[] = "bye";      ///< why it cannot serve, or nothing; its last frame
// From home.
inline constexpr char kName[] = "name";  ///< NAME; bytes: settings, as in drover.conf(5)
inline constexpr char kPeer[] = "peer";  ///< KEY-LINE of a member, before the list that has it
inline constexpr char kList[] = "list";  ///< bytes: the administrator's key, and the signed list
inline constexpr char kEnd[] = "end";    ///< the host is to send its guests away, and end
// From both; the others are in relay.h.
inline constexpr char kPing[] = "ping";
}  // namespace verb

inline constexpr int kAllTasks = -1;

struct Frame {
  int task = kAllTasks;
  std::string verb;
  std::string words{};  ///< one line
  std::string bytes{};

  bool operator==(const Frame&) const = default;
};

std::string encode_frame(const Frame& frame);

class FrameReader {
 public:
  static constexpr std::size_t kLongestLine = 64 << 10;
  /// More than the largest membership list.
  static constexpr std::size_t kMostBytes = 9 << 20;

  void append(std::string_view bytes);
  /// Nothing if more has to come first. After an error the stream is of no use.
  Result<std::optional<Frame>> take();
  /// The last line that was no frame, and not empty.
  const std::string& other_line() const { return other_line_; }

 private:
  std::string buffer_;
  std::size_t taken_ = 0;
  std::string other_line_;
};

}  // namespace drover::borrow

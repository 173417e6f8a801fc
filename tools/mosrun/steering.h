// The end of common/local/sweep_socket.h at which mosrun -S answers, and the lines that were
// canceled through it before their turn.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <optional>

#include "common/local/local.pb.h"
#include "common/local/socket.h"

namespace drover::mosrun {

class Steering {
 public:
  using Handler = std::function<Result<local::Sweep>(const local::SteerSweep&)>;
  /// So many ranges of lines may wait to be canceled.
  static constexpr std::size_t kMostRanges = 100'000;

  Status open();
  /// For poll(2); -1 unless it is open.
  int fd() const { return listener_ ? listener_->fd() : -1; }
  /// Answers one caller, who has to be this user or root. It waits only briefly.
  void serve(const Handler& handler);

  Status cancel_later(const local::SteerSweep::Lines& lines);
  /// It has to be asked about the lines in their order.
  bool is_cancelled(std::size_t line);

 private:
  std::optional<LocalListener> listener_;
  std::multimap<std::size_t, std::size_t> cancelled_;  // the last line of each range, by its first
};

}  // namespace drover::mosrun

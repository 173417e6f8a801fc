// From which node another one is to take a program's contents. The nodes to which a user's program
// has gone form a binary tree, so home sends its files once, and no node more than twice.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace drover {

class LenderTree {
 public:
  using Clock = std::chrono::steady_clock;
  /// Any of the processes that arrive together may be the one that fetches for all.
  static constexpr std::chrono::seconds kNewcomer{5};
  /// Without a move. Later the same name may stand for other files, as an interpreter's does.
  static constexpr std::chrono::seconds kLife{60};
  static constexpr std::size_t kMostPrograms = 256;

  /// Notes that the program goes to `node`. Nothing if that is the first, or has had its files.
  std::optional<std::string> lender_for(uid_t uid, const std::string& program,
                                        const std::string& node, Clock::time_point now);

 private:
  struct Node {
    std::string name;
    Clock::time_point added;
  };
  struct Tree {
    std::vector<Node> nodes;
    Clock::time_point used;
  };

  std::map<std::pair<uid_t, std::string>, Tree> trees_;
};

}  // namespace drover

// Who is in a personal cluster. Home's borrowd is its administrator, whose key is only in memory.
#pragma once

#include <map>
#include <set>

#include "common/cluster/membership.h"

namespace drover::borrow {

class HomeCluster {
 public:
  static Result<HomeCluster> create();

  /// Gives the node's name, which is that of its line unless another has it. `machine`: as
  /// PersonalNode::machine gives it.
  Result<std::string> admit(NodeKeyLine node, const std::string& machine);
  /// Empty if no member runs there.
  std::string member_on(const std::string& machine) const;
  /// Its login has ended. It stays in the list while it may have guests.
  void note_departure(const std::string& node);
  const std::set<std::string>& departed() const { return departed_; }
  Status revoke(const std::string& node);

  /// Of those that have not departed, with the addresses to try.
  std::vector<NodeKeyLine> lines() const;
  /// As in the frame kList.
  Result<std::string> signed_list() const;

 private:
  struct Present {
    NodeKeyLine line;
    std::string machine;
  };

  HomeCluster(Ed25519Key admin, Membership list)
      : admin_(std::move(admin)), list_(std::move(list)) {}

  Ed25519Key admin_;
  Membership list_;
  std::map<std::string, Present> present_;
  std::set<std::string> departed_;
};

}  // namespace drover::borrow

#include "migrate/migrated/moves/lender_tree.h"

#include <algorithm>

namespace drover {

std::optional<std::string> LenderTree::lender_for(uid_t uid, const std::string& program,
                                                  const std::string& node, Clock::time_point now) {
  std::erase_if(trees_, [&](const auto& entry) { return entry.second.used + kLife < now; });
  if (trees_.size() == kMostPrograms && !trees_.contains({uid, program})) return std::nullopt;
  auto& [nodes, used] = trees_[{uid, program}];
  used = now;
  const auto index =
      static_cast<std::size_t>(std::ranges::find(nodes, node, &Node::name) - nodes.begin());
  if (index == nodes.size()) nodes.push_back({node, now});
  if (index == 0 || nodes[index].added + kNewcomer < now) return std::nullopt;
  return nodes[(index - 1) / 2].name;
}

}  // namespace drover

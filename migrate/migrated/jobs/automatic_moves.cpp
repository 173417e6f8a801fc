#include "migrate/migrated/jobs/automatic_moves.h"

#include <algorithm>

namespace drover {

Status check_automatic_move(const JobOptions& options, const NodePolicy& policy,
                            const std::string& target, const std::string& home) {
  const bool homeward = target == "home" || target == home;
  if (policy.stay() && !homeward)
    return refusal("must stay at home, like all jobs of this node", Reason::kHomeStays);
  if (!options.run_on.empty() && target == options.run_on) return {};  // its user wants it there
  if (options.never_automatic)
    return refusal("is locked against automatic moves (mosrun -l, mosctl lock)", Reason::kLocked);
  const auto& nodes = options.only_nodes;
  if (!nodes.empty() && std::ranges::find(nodes, homeward ? home : target) == nodes.end())
    return refusal("is not allowed to run on " + (homeward ? home : target) + " (mosrun -j)",
                   Reason::kNotAllowed);
  return {};
}

}  // namespace drover

// What stands in the way of a move, as far as home can tell before it begins.
#pragma once

#include <string>
#include <vector>

#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/node/settings.h"

namespace drover {

/// Why the job's process cannot move now, in words; none if it can. `takes_risk`: it may move
/// although it might not be recovered.
std::vector<Why> reasons_to_stay(const Job& job, const DaemonSettings& settings,
                                 bool tracer_is_ours = false, bool takes_risk = false);
/// It has come or stayed home because it could not be protected.
void keep_home(Job& job, std::string why);
/// The words for that, with the default of --protect.
std::string why_kept_home(const std::string& why);
/// Of one whose node is silent: what will become of it, and when.
std::string why_held(const Job& job);
/// Why a deputy of this job gets no spool; empty if it gets one.
std::string why_without_spool(const Job& job, const DaemonSettings& settings);
/// Of a process that is away, or is kept at home for that. Empty if it is protected, or if its
/// deputy has yet to tell.
std::string why_unprotected(const Job& job, const DaemonSettings& settings);
/// Whether this node sends jobs to that one.
Status check_move_target(const NodeContext& context, const std::string& target);

}  // namespace drover

// mosrun --report: mosrun stays as the job's parent, as time(1) does.
#pragma once

#include <functional>
#include <string>

namespace drover::mosrun {

/// Runs `become_job` in a child, passes signals on to it, and at its end has mosstat print the
/// job's report on standard error. Ends as the child has.
int run_and_report(const std::string& run_dir, const std::function<int()>& become_job);

}  // namespace drover::mosrun

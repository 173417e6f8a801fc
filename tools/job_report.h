// What a job has used and gained, for mosstat --last and mosrun --report.
#pragma once

#include <string>

#include "common/local/local.pb.h"
#include "tools/table.h"

namespace drover {

std::string report_as_text(const local::ProcessList& job);
Json report_as_json(const local::ProcessList& job);

}  // namespace drover

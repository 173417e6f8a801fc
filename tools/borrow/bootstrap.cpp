#include "tools/borrow/bootstrap.h"

#include <fmt/format.h>

#include "common/personal_files.h"
#include "tools/borrow/bootstrap_text.h"
#include "tools/shell_text.h"

namespace drover::borrow {

std::string bootstrap_script(const std::string& pack, std::uint16_t home_port) {
  // A `read` in the user's start-up files takes one of the empty lines.
  return fmt::format("\n\n\npack={} home_port={} home_job={}\n{}", shell_quoted(pack), home_port,
                     shell_quoted(variable("SLURM_JOB_ID")), kBootstrapText);
}

}  // namespace drover::borrow

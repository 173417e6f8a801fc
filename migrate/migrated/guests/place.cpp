#include "migrate/migrated/guests/place.h"

#include <fmt/format.h>

#include "common/privileges.h"
#include "common/process/proc_status.h"
#include "migrate/process_tree.h"

namespace drover {

std::string PlaceKey::describe() const {
  return fmt::format("guest of {} (job {}, epoch {})", home, job.substr(0, 8), epoch);
}

Place::Sizes Place::measure_bodies() const {
  Sizes sizes;
  for (const pid_t init : children_of(program->pid())) {
    for (const pid_t body : children_of(init)) {
      const auto status = ProcStatus::read(body);
      if (!status || (status->decimal("Uid") != outer_uid && !is_personal_daemon())) continue;
      const auto bytes = [&](const char* name) { return status->decimal(name).value_or(0) << 10; };
      sizes.rss_bytes += bytes("VmRSS");
      if (!sizes.anonymous_bytes) sizes.anonymous_bytes = bytes("RssAnon") + bytes("VmSwap");
    }
  }
  return sizes;
}

std::uint64_t Place::bodies_rss() const {
  return request.tasks() ? last.rss_bytes : measure_bodies().rss_bytes;
}

}  // namespace drover

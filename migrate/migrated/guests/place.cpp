#include "migrate/migrated/guests/place.h"

#include <fmt/format.h>

#include "migrate/process_tree.h"

namespace drover {

std::string PlaceKey::describe() const {
  return fmt::format("guest of {} (job {}, epoch {})", home, job.substr(0, 8), epoch);
}

std::vector<ProcessStatus> Place::bodies() const {
  std::vector<ProcessStatus> found;
  for (const pid_t init : children_of(program->pid()))
    for (const pid_t body : children_of(init))
      if (auto process = read_process(body); process && process->uids[0] == outer_uid)
        found.push_back(*std::move(process));
  return found;
}

std::uint64_t Place::bodies_rss() const {
  if (request.tasks()) return last.rss_bytes;
  std::uint64_t sum = 0;
  for (const ProcessStatus& body : bodies()) sum += body.rss_bytes;
  return sum;
}

}  // namespace drover

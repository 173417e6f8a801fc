#include "migrate/migrated/peers/job_id.h"

#include <algorithm>

#include "common/sha256.h"
#include "migrate/migrated/peers/tickets.h"

namespace drover {

std::string new_job_id() { return hexadecimal(random_ticket()); }

bool valid_job_id(std::string_view id) {
  return id.size() == 32 && std::ranges::all_of(id, [](char c) {
           return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
         });
}

}  // namespace drover

#include "migrate/migrated/requests/machine_owner.h"

#include <algorithm>
#include <filesystem>
#include <string>

#include "common/kernel_file.h"
#include "common/process/proc_status.h"
#include "common/text.h"

namespace drover {
namespace {

// sd_seat_get_active(3) reads the same line, which systemd-logind and elogind write
// (seat_save() in src/login/logind-seat.c).
bool is_at_seat(uid_t uid) {
  std::error_code error;
  for (std::filesystem::directory_iterator seat("/run/systemd/seats", error), end;
       !error && seat != end; seat.increment(error))
    if (std::ranges::contains(split_words(read_kernel_text(seat->path()), "\n"),
                              "ACTIVE_UID=" + std::to_string(uid)))
      return true;
  return false;
}

// The pid may be another's by now, so its user is compared.
bool is_in_group(const PeerCredentials& who, gid_t group) {
  const auto status = ProcStatus::read(who.pid);
  return who.gid == group ||
         (status && status->decimal("Uid", 1) == who.uid &&
          std::ranges::contains(split_words(status->line("Groups").value_or("")),
                                std::to_string(group)));
}

}  // namespace

bool is_machine_owner(const PeerCredentials& who, std::optional<gid_t> group) {
  return (group && is_in_group(who, *group)) || is_at_seat(who.uid);
}

}  // namespace drover

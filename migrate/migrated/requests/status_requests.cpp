#include "migrate/migrated/requests/status_requests.h"

#include <unistd.h>

#include <cstdint>
#include <string>
#include <utility>

#include "common/kernel_features.h"
#include "common/local/messages.h"
#include "common/version.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/node/node_policy.h"
#include "migrate/migrated/programs/spawn_cgroup.h"

namespace drover {
namespace {

constexpr int kGuestsInOneReply = 64;

}  // namespace

Result<LocalServer::Replies> StatusRequests::status(const PeerCredentials& who) const {
  DROVER_CHECK(permissions_.check(who, Verb::kStatus));
  local::Reply reply;
  local::NodeStatus& status = *reply.mutable_status();
  status.set_node(context_.settings.node);
  if (const Member* self = context_.membership->active(context_.settings.node))
    status.set_zone(self->zone);
  status.set_jobs(static_cast<std::uint32_t>(jobs_.jobs().size()));
  status.set_guests(static_cast<std::uint32_t>(places_.table().all().size()));
  status.set_blocked(context_.policy.is_blocked_for_good() || !has_time_namespaces() ||
                     kernel_objection());
  status.set_no_time_namespaces(!has_time_namespaces());
  // Not has_fuse(): loadd asks every second, and each failed open would run modprobe.
  status.set_lacks_fuse(context_.settings.accept_tasks && ::access("/dev/fuse", F_OK) != 0);
  status.set_stay(context_.policy.stay());
  status.set_spare(context_.policy.spare());
  status.set_draining(context_.policy.draining());
  status.set_paused_until_s(context_.policy.paused_until());
  status.set_is_off_hours(context_.policy.is_off_hours());
  status.set_guest_cpus(context_.settings.guest_cpus);
  const PlaceTable::Reserved reserved = places_.table().reserved();
  status.set_reserved_cpus(reserved.cpus);
  status.set_reserved_bytes(reserved.bytes);
  status.set_unused_bytes(reserved.unused_bytes);
  status.set_debug(debug_.is_on());
  status.set_speed(context_.policy.speed());
  status.set_cpu(to_field(context_.cpus.own().encode()));
  if (const auto cpu =
          context_.cpus.for_job("", *context_.membership, context_.settings.send_zones))
    status.set_cpu_level(number_of(cpu->level));
  status.set_guest_weight(context_.settings.guest_weight);
  status.set_guest_cpu_ns(guests_cpu_ns());
  status.set_jobs_away(static_cast<std::uint32_t>(recalls_.away().words.size()));
  status.add_daemons(getpid());
  if (const auto keeper = places_.keeper_pid()) status.add_daemons(*keeper);
  status.set_version(DROVER_VERSION);
  status.set_build(build_id());
  for (const std::string& zone : context_.settings.guest_zones) status.add_guest_zones(zone);
  status.set_is_full(places_.table().all().size() >= context_.settings.max_guests);
  status.set_kernel_objection(kernel_objection().value_or(""));
  if (!context_.estranged.empty())
    status.set_trouble("this node " + context_.estranged + ": " + membership_.remedy_for_keys());
  if (!context_.policy.saved()) status.add_warnings(unsaved_warning(context_.policy));
  if (const Status& saved = membership_.saved(); !saved)
    status.add_warnings("the membership list is in effect, but not saved yet: " +
                        saved.error().message());
  for (const std::string& warning : history_.warnings()) status.add_warnings(warning);
  return LocalServer::Replies{std::move(reply)};
}

Result<LocalServer::Replies> StatusRequests::list_guests(const PeerCredentials& who) const {
  DROVER_CHECK(permissions_.check(who, Verb::kListGuests));
  LocalServer::Replies replies(1);
  replies.back().mutable_guests();
  for (const local::Guest& guest : places_.table().list()) {
    if (replies.back().guests().guests_size() >= kGuestsInOneReply)
      replies.emplace_back().mutable_guests();
    *replies.back().mutable_guests()->add_guests() = guest;
  }
  return replies;
}

}  // namespace drover

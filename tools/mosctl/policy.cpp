// mosctl stay, nostay, spare, nospare, block, noblock, expel, pause, resume, bring, drain, open,
// lock, unlock, unfence: what may come and go. mosctl debug, nodebug: what is logged of it.
#include <unistd.h>

#include <future>

#include "common/local/messages.h"
#include "common/text.h"
#include "common/units.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/orders.h"
#include "tools/mosctl/vm_drain.h"

namespace drover::mosctl {
namespace {

Status order(const OrderedNode& node, const local::Request& request,
             std::chrono::milliseconds patience = LocalClient::kPatience) {
  DROVER_CHECK(node.ask(request, patience));
  return {};
}

Status set_policy(const Options& options, void (local::SetPolicy::*set)(bool), bool value) {
  local::Request request;
  (request.mutable_set_policy()->*set)(value);
  return for_named_nodes(options, [&](const OrderedNode& node) { return order(node, request); });
}

Status set_locked(const Options& options, bool locked) {
  DROVER_TRY(const int pid, parse_pid(options.operands()[1]));
  local::Request request;
  request.mutable_lock_job()->set_pid(pid);
  request.mutable_lock_job()->set_locked(locked);
  if (const auto done = ask(options, kMigrated, request); !done)
    return done.error().within(std::to_string(pid));
  return {};
}

/// As its migrated tells of them.
Result<VmSource> vms_of(const OrderedNode& node) {
  local::Request request;
  request.mutable_status();
  DROVER_TRY(const local::Reply first, node.ask(request));
  return VmSource{first.status().balances_vms(), [&node, request]() -> Result<local::VmStatus> {
                    DROVER_TRY(const local::Reply reply, node.ask(request));
                    if (!reply.status().no_vm_status_why().empty())
                      return unreachable(reply.status().no_vm_status_why());
                    return decode_message<local::VmStatus>(field_bytes(reply.status().vm_status()),
                                                           "its VMs");
                  }};
}

Status await_vms_of(const Options& options, const OrderedNode& node) {
  if (node.is_local()) return await_vm_drain(own_vms(options));
  DROVER_TRY(const VmSource vms, vms_of(node));
  const Status drained = await_vm_drain(vms);
  return drained ? drained : drained.error().within(node.name());
}

// These two are answered when everybody has moved, however long that takes.
Status expel_from(const Options& options, const OrderedNode& node) {
  local::Request request;
  request.mutable_expel();
  const Status guests = order(node, request, kForever);
  if (!guests && (::geteuid() != 0 || !node.is_local())) return guests.error();
  const Status vms = await_vms_of(options, node);
  return guests ? vms : guests;
}

/// Not all nodes are emptied at once, and guests are not to go to one whose turn is yet to come.
/// What fails here fails again, and is reported then.
void block_if_several(const Options& options) {
  if (options.operands().size() <= 2) return;
  local::Request request;
  request.mutable_set_policy()->set_block(true);
  static_cast<void>(for_named_nodes(options, [&](const OrderedNode& node) {
    static_cast<void>(order(node, request));
    return Status();
  }));
}

Status bring_to(const OrderedNode& node) {
  local::Request request;
  request.mutable_bring();
  return order(node, request, kForever);
}

}  // namespace

using local::SetPolicy;
Status stay(const Options& options) { return set_policy(options, &SetPolicy::set_stay, true); }
Status nostay(const Options& options) { return set_policy(options, &SetPolicy::set_stay, false); }
Status spare(const Options& options) { return set_policy(options, &SetPolicy::set_spare, true); }
Status nospare(const Options& options) { return set_policy(options, &SetPolicy::set_spare, false); }
Status block(const Options& options) { return set_policy(options, &SetPolicy::set_block, true); }
Status noblock(const Options& options) { return set_policy(options, &SetPolicy::set_block, false); }
Status debug(const Options& options) { return set_policy(options, &SetPolicy::set_debug, true); }
Status nodebug(const Options& options) { return set_policy(options, &SetPolicy::set_debug, false); }

Status expel(const Options& options) {
  block_if_several(options);
  return for_named_nodes(options, std::bind_front(expel_from, std::cref(options)));
}

Status pause_guests(const Options& options) {
  const auto time = parse_duration(options.operands()[1]);
  if (!time) return invalid_input(options.operands()[1] + ": not a duration such as 45m or 2h");
  local::Request request;
  request.mutable_pause()->set_seconds(std::chrono::ceil<std::chrono::seconds>(*time).count());
  DROVER_CHECK(ask(options, kMigrated, request, kForever));
  return {};
}

Status resume_guests(const Options& options) {
  local::Request request;
  request.mutable_pause();
  DROVER_CHECK(ask(options, kMigrated, request));
  return {};
}

Status bring(const Options& options) { return for_named_nodes(options, bring_to); }

// Both at once, since the guests may have to make room for the node's own jobs.
Status drain(const Options& options) {
  block_if_several(options);
  return for_named_nodes(options, [&](const OrderedNode& node) {
    auto bringing = std::async(std::launch::async, bring_to, std::cref(node));
    const Status expelled = expel_from(options, node);
    const Status brought = bringing.get();
    if (expelled || brought || expelled.error().message() == brought.error().message())
      return expelled ? brought : expelled;
    return Status(refusal(expelled.error().message() + "; " + brought.error().message()));
  });
}

// A node that is spared refuses noblock unless it is draining, and has nothing to undo then.
Status reopen(const Options& options) {
  return for_named_nodes(options, [](const OrderedNode& node) -> Status {
    local::Request request;
    request.mutable_status();
    DROVER_TRY(const local::Reply reply, node.ask(request));
    request.mutable_set_policy()->set_stay(false);
    if (!reply.status().spare() || reply.status().draining())
      request.mutable_set_policy()->set_block(false);
    return order(node, request);
  });
}

// migrated begins the new term, in which loadd then joins.
Status unfence(const Options& options) {
  local::Request request;
  request.mutable_clear_fence();
  DROVER_CHECK(ask(options, kMigrated, request));
  DROVER_CHECK(ask(options, kLoadd, request));
  return {};
}

Status lock(const Options& options) { return set_locked(options, true); }
Status unlock(const Options& options) { return set_locked(options, false); }

}  // namespace drover::mosctl

// mosctl stay, nostay, spare, nospare, block, noblock, expel, bring, lock, unlock, unfence: what
// may come and go. mosctl debug, nodebug: what is logged of it.
#include <unistd.h>

#include "common/text.h"
#include "tools/mosctl/commands.h"
#include "tools/mosctl/vm_drain.h"

namespace drover::mosctl {
namespace {

Status order(const Options& options, const local::Request& request,
             std::chrono::milliseconds patience = LocalClient::kPatience) {
  DROVER_CHECK(ask(options, kMigrated, request, patience));
  return {};
}

Status set_stay(const Options& options, bool stay) {
  local::Request request;
  request.mutable_set_policy()->set_stay(stay);
  return order(options, request);
}

Status set_block(const Options& options, bool block) {
  local::Request request;
  request.mutable_set_policy()->set_block(block);
  return order(options, request);
}

Status set_spare(const Options& options, bool spare) {
  local::Request request;
  request.mutable_set_policy()->set_spare(spare);
  return order(options, request);
}

Status set_debug(const Options& options, bool debug) {
  local::Request request;
  request.mutable_set_policy()->set_debug(debug);
  return order(options, request);
}

Status set_locked(const Options& options, bool locked) {
  DROVER_TRY(const int pid, parse_pid(options.operands()[1]));
  local::Request request;
  request.mutable_lock_job()->set_pid(pid);
  request.mutable_lock_job()->set_locked(locked);
  if (const Status done = order(options, request); !done)
    return done.error().within(std::to_string(pid));
  return {};
}

}  // namespace

Status stay(const Options& options) { return set_stay(options, true); }
Status nostay(const Options& options) { return set_stay(options, false); }
Status spare(const Options& options) { return set_spare(options, true); }
Status nospare(const Options& options) { return set_spare(options, false); }
Status block(const Options& options) { return set_block(options, true); }
Status noblock(const Options& options) { return set_block(options, false); }
Status debug(const Options& options) { return set_debug(options, true); }
Status nodebug(const Options& options) { return set_debug(options, false); }

// These two are answered when everybody has moved, however long that takes.
Status expel(const Options& options) {
  local::Request request;
  request.mutable_expel();
  const Status guests = order(options, request, kForever);
  if (!guests && ::geteuid() != 0) return guests.error();
  const Status vms = await_vm_drain(options);
  return guests ? vms : guests;
}

Status bring(const Options& options) {
  local::Request request;
  request.mutable_bring();
  return order(options, request, kForever);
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

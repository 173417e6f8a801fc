// munmap(2) of memory that stays home: P unmaps it, then the body unmaps what stands in for it. A
// worker of a pool does that with its semaphores before it exits, and would come home only to end.
#include <sys/syscall.h>

#include <algorithm>
#include <vector>

#include "common/process/injection/injection.h"
#include "remote-syscall/guest/threads/thread_supervisor.h"

namespace drover {
namespace {

ForeignRange pages_to_unmap(const CallArguments& a) {
  const std::uint64_t length = (a[1] + kPageSize - 1) / kPageSize * kPageSize;
  return {ForeignAddress(a[0]), ForeignAddress(a[0] + length)};
}

}  // namespace

/// Only one whole mapping, which is how they are unmapped as a rule.
bool ThreadSupervisor::can_unmap_in_p(int number, const CallArguments& arguments) const {
  if (number != SYS_munmap || home_.protocol() < kFirstWithShortcuts) return false;
  const ForeignRange range = pages_to_unmap(arguments);
  return std::ranges::count(body_.stays_home, range) > 0 &&
         std::ranges::none_of(body_.locked, [&](ForeignRange r) { return r.overlaps(range); });
}

Status ThreadSupervisor::unmap_in_p(const CallArguments& arguments) {
  arguments_ = arguments;
  call_.set_plain(SYS_munmap, arguments);
  DROVER_CHECK(shortcuts_.before_forwarding({SYS_munmap, arguments, thread_}));
  return call_.send();
}

// If another thread has unmapped it meanwhile, the place may be something else's by now.
Status ThreadSupervisor::unmap_here() {
  const ForeignRange range = pages_to_unmap(arguments_);
  if (std::erase(body_.stays_home, range) == 0) return return_from_call(0);
  DROVER_CHECK(control_.stop_in_call(0));
  if (state_.gone()) return {};
  DROVER_TRY(Injection injection, Injection::trapping(thread_.thread, body_.scratch));
  DROVER_CHECK(injection.call("munmap", SYS_munmap, {range.start.value(), range.size()}));
  DROVER_CHECK(injection.end());
  return control_.run();
}

}  // namespace drover

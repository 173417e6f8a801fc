#include "migrate/guest/journal/hooked_clocks.h"

#include "common/log.h"
#include "common/process/injection/returning_call.h"
#include "migrate/guest/vdso_stand_in.h"
#include "migrate/image/foreign_vdso.h"

namespace drover {
namespace {

Status try_to_hook_clocks(Body& body, ForeignRange vdso) {
  Bytes image(vdso.size());
  DROVER_CHECK(body.memory.read(vdso.start, image));
  constexpr std::size_t kAllStubs = ClockHook::kFunctions.size() * ClockHook::kStubBytes;
  DROVER_TRY(const std::uint64_t loaded, loaded_size(image));
  if (loaded + kAllStubs > image.size()) return refusal("the vDSO has no room");

  ClockHook::Places places{{}, vdso.start + (image.size() - kAllStubs)};
  for (std::size_t i = 0; i < ClockHook::kFunctions.size(); ++i) {
    DROVER_TRY(const auto offset,
               find_vdso_function(image, ClockHook::kFunctions.at(i), ClockHook::kJumpBytes));
    if (!offset) return refusal("the vDSO lacks a function");
    places.functions.at(i) = vdso.start + *offset;
  }
  for (const BodyThread& thread : body.threads) {
    DROVER_TRY(const Registers registers, thread.thread.registers());
    DROVER_CHECK(check_returns_elsewhere(body.memory, ForeignAddress(registers.rsp), vdso,
                                         places.functions));
  }
  return body.clock_hook.set(body.memory, places);
}

}  // namespace

void hook_clocks(Body& body, ForeignRange vdso) {
  if (const Status hooked = try_to_hook_clocks(body, vdso); !hooked)
    log_debug("its clocks are not recorded: {}", hooked.error().message());
}

}  // namespace drover

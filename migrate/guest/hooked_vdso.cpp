#include "migrate/guest/hooked_vdso.h"

#include "common/log.h"
#include "common/process/injection/returning_call.h"
#include "migrate/guest/vdso_stand_in.h"
#include "migrate/image/foreign_vdso.h"

namespace drover {
namespace {

Status try_to_hook_clocks(Body& body, ForeignRange vdso) {
  std::vector<ForeignAddress> stacks;
  for (const BodyThread& one : body.threads) {
    DROVER_TRY(const Registers registers, one.thread.registers());
    stacks.emplace_back(registers.rsp);
  }
  DROVER_TRY(const VdsoHooks::Places places, find_hook_places(body.memory, vdso, stacks));
  return body.vdso_hooks.set_clocks(body.memory, places);
}

}  // namespace

Result<VdsoHooks::Places> find_hook_places(const ForeignMemory& memory, ForeignRange vdso,
                                           const std::vector<ForeignAddress>& stacks) {
  Bytes image(vdso.size());
  DROVER_CHECK(memory.read(vdso.start, image));
  constexpr std::size_t kAllStubs = VdsoHooks::kFunctions.size() * VdsoHooks::kStubBytes;
  DROVER_TRY(const std::uint64_t loaded, loaded_size(image));
  if (loaded + kAllStubs > image.size()) return refusal("the vDSO has no room");

  VdsoHooks::Places places{{}, vdso.start + (image.size() - kAllStubs)};
  for (std::size_t i = 0; i < VdsoHooks::kFunctions.size(); ++i) {
    DROVER_TRY(const auto offset,
               find_vdso_function(image, VdsoHooks::kFunctions.at(i), VdsoHooks::kJumpBytes));
    if (!offset) return refusal("the vDSO lacks a function");
    places.functions.at(i) = vdso.start + *offset;
  }
  for (const ForeignAddress stack : stacks)
    DROVER_CHECK(check_returns_elsewhere(memory, stack, vdso, places.functions));
  return places;
}

void hook_clocks(Body& body, ForeignRange vdso) {
  if (const Status hooked = try_to_hook_clocks(body, vdso); !hooked)
    log_debug("its clocks are not recorded: {}", hooked.error().message());
}

}  // namespace drover

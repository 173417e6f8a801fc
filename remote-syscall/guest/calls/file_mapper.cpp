#include "remote-syscall/guest/calls/file_mapper.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "common/log.h"
#include "remote-syscall/file_mapping.h"
#include "remote-syscall/guest/memory/memory_of_calls.h"
#include "remote-syscall/table/home_pages.h"

namespace drover {
namespace {

// After mlockall(2) the page would be locked in P, which the body has to know.
bool has_room_for_home_page(const Body& body) {
  std::uint64_t bytes = kPageSize;
  for (const ForeignRange& range : body.stays_home) bytes += range.size();
  return bytes <= kMostMemoryAtHome && body.locked.empty();
}

}  // namespace

Status FileMapper::begin(const CallArguments& arguments) {
  const MappingCall call(arguments);
  const ForeignRange place{ForeignAddress(call.address),
                           ForeignAddress(call.address + call.length)};
  const bool replaces_ours = (call.flags & (MAP_FIXED | MAP_FIXED_NOREPLACE)) != 0 &&
                             (place.overlaps(body_.scratch.range()) || body_.has_at_home(place) ||
                              unmaps_part_of_object(body_, place));
  if (body_.files == nullptr || replaces_ours ||
      (call.is_of_semaphore() && !has_room_for_home_page(body_)))
    return control_.need_home(SYS_mmap);
  call_.set_plain(SYS_mmap, arguments);
  bool maps_again = needs_no_round_trip(arguments);
  if (body_.journal != nullptr && is_part_of_last(call))
    maps_again = body_.journal->maps_again(thread_, call_.request(), maps_again);
  if (maps_again) {
    content_ = body_.last_mapping->content;
    return map_if_here();
  }
  body_.last_mapping.reset();
  return call_.send();
}

bool FileMapper::needs_no_round_trip(const CallArguments& arguments) const {
  return is_part_of_last(MappingCall(arguments)) &&
         std::chrono::steady_clock::now() < body_.last_mapping->expiry;
}

bool FileMapper::is_part_of_last(const MappingCall& call) const {
  const std::optional<LastMapping>& last = body_.last_mapping;
  return last && last->covers(call) && body_.files->is_here(last->content);
}

Status FileMapper::on_mapped_at_home(std::int64_t result) {
  if ((result & kMappedAtHome) != 0) return map_home_page(static_cast<std::uint32_t>(result));
  content_ = static_cast<std::uint32_t>(result);
  const MappingCall call(call_.request().arguments);
  body_.last_mapping.reset();  // its number may be another content's now
  const auto expiry =
      std::min(std::chrono::steady_clock::now() + kAnswerLifetime, call_.sent() + kMostAnswerAge);
  if ((result & kMappedSettled) != 0 && !call.is_shared())
    body_.last_mapping = {call, *content_, (result & kMappedMayExecute) != 0, expiry};
  return map_if_here();
}

Status FileMapper::map_if_here() {
  if (!content_ || state_.gone() || body_.files->is_coming(*content_)) return {};
  const std::uint32_t content = *std::exchange(content_, std::nullopt);
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  const TracedThread& thread = thread_.thread;
  const MappingCall call(call_.request().arguments);
  const auto result = body_.files->map(thread, content, call);
  if (!result) log_info("cannot map a file here: {}", result.error().message());
  // Only that the place is taken would be the same at home. Other failures may be this node's.
  if (!result || (*result < 0 && *result != -EEXIST)) return home_.send_need_home(SYS_mmap);
  return end_call(*result);
}

// If the program has something at that address, the homecoming takes the page from P again.
Status FileMapper::map_home_page(std::uint32_t number) {
  if (number >= kHomePages) return malformed("mapping: no such page");
  DROVER_CHECK(control_.stop_in_call(kErestartnointr));
  if (state_.gone()) return {};
  const auto result = body_.files->map_stand_in(thread_.thread, home_page(number));
  if (!result || *result < 0) return home_.send_need_home(SYS_mmap);
  body_.stays_home.push_back(home_page(number));
  return end_call(*result);
}

/// The thread is stopped in the call.
Status FileMapper::end_call(std::int64_t result) {
  if (result >= 0) {
    const ForeignAddress start(static_cast<std::uint64_t>(result));
    body_.file_mappings.push_back({start, start + MappingCall(call_.request().arguments).length});
  }
  const TracedThread& thread = thread_.thread;
  DROVER_TRY(Registers r, thread.registers());
  r.rax = static_cast<std::uint64_t>(result);
  r.orig_rax = static_cast<std::uint64_t>(-1);
  DROVER_CHECK(thread.set_registers(r));
  return control_.run();
}

// That P has mapped the file is nothing to the program.
Status FileMapper::give_up() {
  if (!std::exchange(content_, std::nullopt) || state_.gone()) return {};
  return control_.stop_in_call(kErestartnointr);
}

bool FileMapper::is_mapping() const {
  return state_.in_call() && call_.request().number == SYS_mmap;
}

}  // namespace drover

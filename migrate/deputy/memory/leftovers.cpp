#include "migrate/deputy/memory/leftovers.h"

#include <algorithm>
#include <cstdint>

#include "common/keepalive.h"
#include "common/process/injection/memory_calls.h"

namespace drover {

void Leftovers::add(const PageSet& places, const PageSet& filled) {
  places_.add(places);
  filled_.add(filled);
  since_ = std::chrono::steady_clock::now();
}

std::chrono::steady_clock::duration Leftovers::waited() const {
  return std::chrono::steady_clock::now() - since_;
}

Status Leftovers::drop_next(Injection& injection, const ForeignMemory& memory) {
  constexpr std::uint64_t kPiece = 16 << 20;
  ForeignRange below{ForeignAddress(), ForeignAddress()};
  for (std::uint64_t room = kPiece; room > 0 && !filled_.empty(); filled_.remove(below)) {
    const ForeignRange next = filled_.front();
    below.end = next.start + std::min(room, next.size());
    room -= below.end - next.start;
  }
  if (filled_.empty()) below.end = ForeignAddress(UINT64_MAX);
  std::vector<InjectedCall> calls;
  for (const ForeignRange& place : places_.within(below)) calls.push_back(call_to_unmap(place));
  DROVER_CHECK(injection.call_all(memory, calls));
  places_.remove(below);
  since_ = std::chrono::steady_clock::now();
  if (empty()) tracker_.reset();
  return {};
}

Status Leftovers::drop_all(Injection& injection, const ForeignMemory& memory) {
  for (; !empty(); keep_alive()) DROVER_CHECK(drop_next(injection, memory));
  return {};
}

}  // namespace drover

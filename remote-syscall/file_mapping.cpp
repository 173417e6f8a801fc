#include "remote-syscall/file_mapping.h"

#include <semaphore.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "remote-syscall/body_messages.h"

namespace drover {

// A loader is known by a flag that means nothing else any more.
bool MappingCall::is_of_code() const {
  return !is_shared() && ((protection & PROT_EXEC) != 0 || (flags & MAP_DENYWRITE) != 0);
}

bool MappingCall::is_shared() const { return (flags & MAP_TYPE) != MAP_PRIVATE; }

bool MappingCall::can_be_served() const {
  constexpr std::uint64_t kPlace = MAP_FIXED | MAP_FIXED_NOREPLACE | MAP_32BIT;
  constexpr std::uint64_t kHints = MAP_NORESERVE | MAP_POPULATE | MAP_NONBLOCK;
  constexpr std::uint64_t kIgnored = MAP_DENYWRITE | MAP_EXECUTABLE;
  constexpr std::uint64_t kProtections = PROT_READ | PROT_WRITE | PROT_EXEC;
  const std::uint64_t type = flags & ~(kPlace | kHints | kIgnored);
  return (type == MAP_PRIVATE || type == MAP_SHARED) && (protection & ~kProtections) == 0;
}

bool MappingCall::is_of_semaphore() const {
  return address == 0 && length == sizeof(sem_t) && protection == (PROT_READ | PROT_WRITE) &&
         flags == MAP_SHARED;
}

bool LastMapping::covers(const MappingCall& other) const {
  const std::uint64_t size = (call.length + kPageSize - 1) / kPageSize * kPageSize;
  const std::uint64_t start = other.offset - call.offset;
  return other.fd == call.fd && !other.is_shared() &&
         (other.flags & MAP_NORESERVE) == (call.flags & MAP_NORESERVE) &&
         (may_execute || (other.protection & PROT_EXEC) == 0) && other.offset >= call.offset &&
         start % kPageSize == 0 && start < size && other.length > 0 && other.length <= size - start;
}

bool limits_mappings(int number, const CallArguments& arguments) {
  const auto index = syscall_row(number).find(ArgumentRole::kResource);
  if (!index || call_has(number, arguments, CallFlag::kNoEffect)) return false;
  const auto resource = static_cast<int>(arguments[*index]);
  return resource == RLIMIT_AS || resource == RLIMIT_DATA;
}

Result<ContentAsked> ContentAsked::decode(ByteView data) {
  DROVER_TRY(const auto asked, decode_record<ContentAsked>(data, "content request"));
  if (asked.size == 0 || asked.size > kMostSize || asked.offset > kMostMappedBytes - asked.size)
    return malformed("content request: invalid range");
  return asked;
}

}  // namespace drover

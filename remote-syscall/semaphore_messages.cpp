#include "remote-syscall/semaphore_messages.h"

#include "remote-syscall/body_messages.h"

namespace drover {

Result<SemaphoreAsked> SemaphoreAsked::decode(ByteView data) {
  DROVER_TRY(const auto asked, decode_record<SemaphoreAsked>(data, "semaphore"));
  if ((asked.address | asked.follower) % sizeof(std::uint64_t) != 0 || asked.is_waiter > 1)
    return malformed("semaphore: malformed request");
  return asked;
}

Result<SemaphoreAddition> SemaphoreAddition::decode(ByteView data) {
  DROVER_TRY(const auto addition, decode_record<SemaphoreAddition>(data, "semaphore"));
  if (addition.address % sizeof(std::uint64_t) != 0 || addition.what > kWaiter)
    return malformed("semaphore: malformed addition");
  return addition;
}

}  // namespace drover

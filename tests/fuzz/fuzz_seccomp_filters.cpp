// The seccomp filters that come with an image, as a guest reads and applies them.
#include <cstdlib>

#include "remote-syscall/seccomp/filters.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const auto filters =
      drover::SeccompFilters::decode({reinterpret_cast<const std::byte*>(data), size});
  if (!filters) return 0;
  const auto for_these = filters->verdict(1, {0, 1, 2, size, ~size, 5});
  if (const auto for_all = filters->verdict(1, {}); for_all && for_all != for_these) std::abort();
  return 0;
}

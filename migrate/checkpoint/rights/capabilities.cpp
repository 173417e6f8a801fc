#include "migrate/checkpoint/rights/capabilities.h"

#include <linux/capability.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cstdlib>

namespace drover::checkpoint {
namespace {

constexpr int kMostCapabilities = 64;
using CapabilityWords = std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3>;

}  // namespace

Capabilities Capabilities::own() {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  CapabilityWords words{};
  ::syscall(SYS_capget, &header, words.data());
  const auto joined = [&](std::uint32_t __user_cap_data_struct::*set) {
    return std::uint64_t{words[1].*set} << 32 | words[0].*set;
  };
  return {joined(&__user_cap_data_struct::effective), joined(&__user_cap_data_struct::permitted),
          joined(&__user_cap_data_struct::inheritable)};
}

Status Capabilities::apply() const {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  CapabilityWords words{};
  for (std::size_t i = 0; i < words.size(); ++i)
    words[i] = {static_cast<std::uint32_t>(effective >> (32 * i)),
                static_cast<std::uint32_t>(permitted >> (32 * i)),
                static_cast<std::uint32_t>(inheritable >> (32 * i))};
  return ::syscall(SYS_capset, &header, words.data()) == 0 ? Status{} : errno_error("capset");
}

RaisedCapability::RaisedCapability(int number) {
  Capabilities raised = before_;
  raised.effective |= capability_bit(number) & raised.permitted;
  static_cast<void>(raised.apply());
}

RaisedCapability::~RaisedCapability() {
  if (!before_.apply()) std::abort();
}

std::uint64_t own_bounding_set() {
  std::uint64_t set = 0;
  for (int number = 0; number < kMostCapabilities; ++number)
    if (::prctl(PR_CAPBSET_READ, number, 0, 0, 0) == 1) set |= capability_bit(number);
  return set;
}

Status make_ambient(std::uint64_t capabilities) {
  Capabilities own = Capabilities::own();
  own.inheritable |= capabilities;
  DROVER_CHECK(own.apply());
  for (int number = 0; number < kMostCapabilities; ++number)
    if ((capabilities & capability_bit(number)) != 0 &&
        ::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, number, 0, 0) < 0)
      return errno_error("PR_CAP_AMBIENT_RAISE");
  return {};
}

}  // namespace drover::checkpoint

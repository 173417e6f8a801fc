// This thread's capabilities (capabilities(7), capget(2)), as bits.
#pragma once

#include <cstdint>

#include "common/result.h"

namespace drover::checkpoint {

constexpr std::uint64_t capability_bit(int number) { return std::uint64_t{1} << number; }

struct Capabilities {
  std::uint64_t effective = 0;
  std::uint64_t permitted = 0;
  std::uint64_t inheritable = 0;

  static Capabilities own();
  /// Makes them this thread's.
  Status apply() const;
};

/// Has a permitted capability in effect while it lives, and leaves errno alone.
class RaisedCapability {
 public:
  explicit RaisedCapability(int number);
  RaisedCapability(const RaisedCapability&) = delete;
  RaisedCapability& operator=(const RaisedCapability&) = delete;
  ~RaisedCapability();

 private:
  Capabilities before_ = Capabilities::own();
};

std::uint64_t own_bounding_set();

/// Has programs that are executed from now on keep these, which are permitted.
Status make_ambient(std::uint64_t capabilities);

}  // namespace drover::checkpoint

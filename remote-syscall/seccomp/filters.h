// The seccomp filters that a process has installed itself, or was given by its container, and what
// they answer to a call. By seccomp(2), the kernel's userspace-api/seccomp_filter.rst and, for the
// instructions that a filter can have, seccomp_check_filter() in its kernel/seccomp.c.
#pragma once

#include <linux/filter.h>

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/result.h"
#include "common/wire.h"

namespace drover {

class SeccompFilters {
 public:
  /// One without a value stands for all values.
  using Arguments = std::array<std::optional<std::uint64_t>, 6>;

  /// Of all filters together. Those of Docker and Podman have about 1,200.
  static constexpr std::size_t kMostInstructions = 16384;

  /// Adds the newest one. An error if it is malformed or too long, or if its answer can depend on
  /// more than the call: on another process, or on the instruction pointer.
  Status add(std::vector<sock_filter> program);
  std::size_t size() const { return programs_.size(); }
  bool empty() const { return programs_.empty(); }

  /// What the kernel does with an x86-64 call: a SECCOMP_RET_ value with its data. Nothing if that
  /// may depend on an argument without a value.
  std::optional<std::uint32_t> verdict(int number, const Arguments& arguments) const;
  /// Whether the call is executed, whatever the arguments without a value are.
  bool allows(int number, const Arguments& arguments = {}) const;
  /// What the call returns instead of being executed, if it does so (SECCOMP_RET_ERRNO).
  std::optional<std::int64_t> error_of(int number, const Arguments& arguments) const;

  Bytes encode() const;
  static Result<SeccompFilters> decode(ByteView data);

 private:
  std::vector<std::vector<sock_filter>> programs_;  // the oldest first
  std::size_t instructions_ = 0;
};

}  // namespace drover

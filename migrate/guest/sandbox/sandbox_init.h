// The init process of a sandbox, and what the guest asks of it. Internal to Sandbox.
//
// It has no seccomp filter, because bodies would inherit it; so it does nothing but make blanks.
#pragma once

#include <sys/types.h>

#include <climits>
#include <cstddef>
#include <cstdint>
#include <span>

#include "common/owned_fd.h"
#include "common/process/pidfd.h"
#include "common/result.h"
#include "migrate/guest/sandbox/sandbox.h"

namespace drover::sandbox_init {

/// The first message to init, once the id maps are written: what it needs of a SandboxSpec.
struct SetUp {
  /// With room for one byte more than the kernel takes, so that it refuses what is too long.
  struct Name {
    std::size_t size = 0;
    char text[HOST_NAME_MAX + 1] = {};
  };
  std::uint32_t job_uid = 0, job_gid = 0;
  std::int64_t monotonic_offset_ns = 0, boottime_offset_ns = 0;
  std::uint64_t map_base = 0;
  bool has_one_id = false;  ///< the job's, which init has already
  Name host_name, domain_name;
};

enum Kind : std::int32_t {
  kMakeBlank = 1,  ///< with one descriptor: the blank's end of its socket
  kOpenProcess,
};
struct Request {
  std::int32_t kind = 0;
  std::int32_t pid = 0;  ///< inside
};
/// With pidfd, pagemap and mem, and the process's pid as SCM_CREDENTIALS, which the kernel
/// translates into the guest's pid namespace.
struct Reply {
  std::int32_t error = 0;
  char what[60] = {};
};

/// Init's own uid and gid inside a sandbox for that job id: 0, unless the job has it.
constexpr std::uint32_t id_beside(std::uint32_t job_id) { return job_id == 0 ? 1 : 0; }

/// What init does from its first instruction to its end.
[[noreturn]] void run(OwnedFd control);

/// The blank's side: from its first instruction to the pause. `failure` is a pipe that tells
/// init: closed without a word when all is well, otherwise a Reply.
[[noreturn]] void run_blank(const SetUp& spec, OwnedFd socket, OwnedFd failure);

/// Sets effective and permitted capabilities to `mask` (bit n = capability n), inheritable and
/// ambient ones to none.
Status keep_capabilities(std::uint64_t mask);

/// All signals default and unblocked.
void reset_signals();

/// No core dump, neither into a file nor into a helper program.
Status forbid_core_dumps();

/// clone3(2); 0 in the child.
Result<pid_t> clone_process(std::uint64_t flags, int exit_signal, Pidfd& pidfd,
                            std::span<const pid_t> set_tid);

}  // namespace drover::sandbox_init

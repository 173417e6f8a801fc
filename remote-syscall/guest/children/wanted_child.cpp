#include "remote-syscall/guest/children/wanted_child.h"

#include <linux/sched.h>
#include <sys/syscall.h>

#include <array>
#include <span>

namespace drover {
namespace {

constexpr std::uint64_t kAsByVfork = CLONE_VM | CLONE_VFORK;

std::optional<WantedChild> child_of_clone3(const CallArguments& a, const ForeignMemory& memory) {
  clone_args given{};
  if (a[1] < CLONE_ARGS_SIZE_VER0 || a[1] > sizeof given) return std::nullopt;
  const auto bytes = std::as_writable_bytes(std::span(&given, 1)).first(a[1]);
  if (memory.read_as_process(ForeignAddress(a[0]), bytes) != bytes.size()) return std::nullopt;
  const bool chooses_id = given.set_tid != 0 || given.set_tid_size != 0;
  if (chooses_id || (given.stack == 0) != (given.stack_size == 0)) return std::nullopt;
  return WantedChild{given.flags, given.exit_signal, given.stack + given.stack_size,
                     ForeignAddress(given.pidfd), ForeignAddress(given.child_tid)};
}

std::optional<WantedChild> child_of(int number, const CallArguments& a,
                                    const ForeignMemory& memory) {
  if (number == SYS_clone3) return child_of_clone3(a, memory);
  if (number == SYS_vfork) return WantedChild{kAsByVfork, SIGCHLD, 0, {}, {}};
  if (number == SYS_fork) return WantedChild{0, SIGCHLD, 0, {}, {}};
  if (number != SYS_clone) return std::nullopt;
  const auto flags = static_cast<std::uint32_t>(a[0]);
  return WantedChild{flags & ~std::uint64_t{CSIGNAL}, flags & CSIGNAL, a[1], ForeignAddress(a[2]),
                     ForeignAddress(a[3])};
}

/// As the C libraries ask for it.
bool is_plain_fork(const WantedChild& wanted) {
  constexpr std::uint64_t kInChildsMemory = CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID;
  return (wanted.flags & ~kInChildsMemory) == 0 && wanted.exit_signal == SIGCHLD &&
         wanted.stack_pointer == 0;
}

bool can_take_descriptor(const Body& body, ForeignAddress at) {
  std::array<std::byte, sizeof(int)> before{};
  return body.memory.read_as_process(at, before) == before.size() &&
         body.memory.write_as_process(at, before);
}

}  // namespace

std::optional<WantedChild> WantedChild::of_call(int number, const CallArguments& arguments,
                                                const Body& body) {
  const auto wanted = child_of(number, arguments, body.memory);
  if (wanted && wanted->is_by_fork()) return is_plain_fork(*wanted) ? wanted : std::nullopt;
  constexpr std::uint64_t kOptional = CLONE_PIDFD | CLONE_CLEAR_SIGHAND;
  if (!wanted || (wanted->flags & ~kOptional) != kAsByVfork || wanted->exit_signal > kSignalCount)
    return std::nullopt;
  if ((wanted->flags & CLONE_PIDFD) != 0 && !can_take_descriptor(body, wanted->pidfd))
    return std::nullopt;
  return wanted;
}

}  // namespace drover

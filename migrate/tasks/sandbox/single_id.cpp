#include "migrate/tasks/sandbox/single_id.h"

#include <fmt/format.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/xattr.h>

#include <algorithm>

namespace drover::tasks {

bool SingleId::is_status_call(const Registers& call) {
  constexpr std::array<unsigned long long, 5> kCalls{SYS_stat, SYS_lstat, SYS_fstat, SYS_newfstatat,
                                                     SYS_statx};
  return std::ranges::contains(kCalls, call.orig_rax);
}

MaybeDiscard SingleId::correct_status(const TracedThread& thread) {
  Registers call{};
  if (!thread.read_registers(call) || call.rax != 0 || !is_status_call(call)) return std::nullopt;
  if (call.orig_rax == SYS_statx)
    return correct(thread.tid(), call.r8, &statx::stx_uid, &statx::stx_gid, &statx::stx_blocks);
  return correct(thread.tid(), call.orig_rax == SYS_newfstatat ? call.rdx : call.rsi, &stat::st_uid,
                 &stat::st_gid, &stat::st_blocks);
}

std::optional<bool> SingleId::names_own_ids(const Registers& call) const {
  const auto is = [](std::uint32_t own, auto... named) {
    return ((std::uint32_t(named) == own || std::uint32_t(named) == UINT32_MAX) && ...);
  };
  switch (call.orig_rax) {
    case SYS_chown:
    case SYS_lchown:
    case SYS_fchown:
      return is(own_.uid, call.rsi) && is(own_.gid, call.rdx);
    case SYS_fchownat:
      return is(own_.uid, call.rdx) && is(own_.gid, call.r10);
    case SYS_setuid:
      return is(own_.uid, call.rdi);
    case SYS_setgid:
      return is(own_.gid, call.rdi);
    case SYS_setreuid:
      return is(own_.uid, call.rdi, call.rsi);
    case SYS_setregid:
      return is(own_.gid, call.rdi, call.rsi);
    case SYS_setresuid:
      return is(own_.uid, call.rdi, call.rsi, call.rdx);
    case SYS_setresgid:
      return is(own_.gid, call.rdi, call.rsi, call.rdx);
    default:
      return std::nullopt;
  }
}

// Outside of the view, only the node's devices and the top of its /proc have another owner, root.
template <class Status, class Id, class Blocks>
MaybeDiscard SingleId::correct(pid_t thread, std::uint64_t address, Id Status::*uid,
                               Id Status::*gid, Blocks Status::*blocks) {
  wire::Discard failure = discard_for(wire::CALL, "it cannot be told the owner of a file");
  Status status{};
  const iovec here{&status, sizeof status}, there{reinterpret_cast<void*>(address), sizeof status};
  if (::process_vm_readv(thread, &here, 1, &there, 1, 0) != sizeof status)
    return errno == ESRCH ? MaybeDiscard() : failure;
  const std::uint64_t index = static_cast<std::uint64_t>(status.*blocks) >> kOwnerIndexShift;
  if (index == 0 && FileOwner{status.*uid, status.*gid} == own_) return std::nullopt;
  const std::optional<FileOwner> owner = index == 0 ? FileOwner{} : owner_of(index);
  if (!owner) return failure;
  status.*uid = owner->uid;
  status.*gid = owner->gid;
  status.*blocks -= static_cast<Blocks>(index << kOwnerIndexShift);
  if (::process_vm_writev(thread, &here, 1, &there, 1, 0) == sizeof status) return std::nullopt;
  return errno == ESRCH ? MaybeDiscard() : failure;
}

std::optional<FileOwner> SingleId::owner_of(std::uint64_t index) {
  if (const auto known = owners_.find(index); known != owners_.end()) return known->second;
  FileOwner owner;
  const std::string attribute = fmt::format("{}{}", kOwnerAttribute, index);
  if (::getxattr("/", attribute.c_str(), &owner, sizeof owner) != sizeof owner) return std::nullopt;
  return owners_[index] = owner;
}

}  // namespace drover::tasks

#include "common/process/tracing/privileged_exec.h"

#include <elf.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <climits>
#include <filesystem>

#include "common/privileges.h"
#include "common/process/memory/foreign_memory.h"

namespace drover {
namespace {

constexpr std::uint64_t kWordBytes = sizeof(long);

/// Signals that come meanwhile have the effect that they have at any program's start.
Status run_to_call_stop(const TracedThread& thread) {
  for (int signal = 0;;) {
    DROVER_CHECK(thread.resume_to_syscall(signal));
    DROVER_TRY(const Stop stop, thread.wait_while_held());
    if (stop.kind == Stop::Kind::kSyscall) return {};
    signal = stop.kind == Stop::Kind::kSignal ? stop.signal : 0;
  }
}

/// Replaces the first call of its dynamic loader, and leaves it stopped behind the instruction.
/// A program that its user may not read, such as Red Hat's sudo, is not dumpable, and then even its
/// tracer cannot read its arguments (ptrace_access_vm() in kernel/ptrace.c).
Result<Registers> make_dumpable_by_first_call(const TracedThread& thread) {
  for (bool begins = false; !begins;) {
    DROVER_CHECK(run_to_call_stop(thread));
    DROVER_TRY(begins, thread.begins_call());
  }
  DROVER_TRY(Registers call, thread.registers());
  call.orig_rax = SYS_prctl;
  call.rdi = PR_SET_DUMPABLE;
  call.rsi = 1;
  DROVER_CHECK(thread.set_registers(call));
  DROVER_CHECK(run_to_call_stop(thread));
  return call;
}

/// The path that was executed gives the process its name. That of a script will not do, since the
/// kernel has put the interpreter among the arguments already.
Result<std::string> path_of_program(const ForeignMemory& memory, ForeignAddress environment) {
  ForeignAddress at = environment;
  for (std::uint64_t word = 1; word != 0; at = at + kWordBytes) {
    DROVER_TRY(word, memory.read_record<std::uint64_t>(at));
  }
  Elf64_auxv_t entry{AT_IGNORE, {}};
  for (; entry.a_type != AT_NULL && entry.a_type != AT_EXECFN; at = at + sizeof entry) {
    DROVER_TRY(entry, memory.read_record<Elf64_auxv_t>(at));
  }
  std::array<char, PATH_MAX + 1> executed{};
  memory.read_as_process(ForeignAddress(entry.a_un.a_val),
                         std::as_writable_bytes(std::span(executed).first(PATH_MAX)));
  const std::filesystem::path process = fmt::format("/proc/{}", memory.pid());
  std::error_code error;
  if (std::filesystem::equivalent(process / "cwd" / executed.data(), process / "exe", error))
    return std::string(executed.data());
  std::string program = std::filesystem::read_symlink(process / "exe", error);
  if (error) return Error{error.value(), "find its program"};
  return program;
}

// The stack begins with argc, argv, envp and the auxiliary vector (the System V ABI for x86-64,
// "Initial Stack and Register State").
Status aim_at_second_exec(const TracedThread& thread) {
  constexpr std::uint64_t kSegmentOf64Bits = 0x33, kSyscallBytes = 2;
  DROVER_TRY(const Registers start, thread.registers());
  if (start.cs != kSegmentOf64Bits) return {};
  DROVER_TRY(Registers call, make_dumpable_by_first_call(thread));
  DROVER_TRY(const ForeignMemory memory, ForeignMemory::of(thread.tid()));
  const ForeignAddress stack(start.rsp);
  DROVER_TRY(const auto count, memory.read_record<std::uint64_t>(stack));
  const ForeignAddress environment = stack + (count + 2) * kWordBytes;
  DROVER_TRY(const std::string path, path_of_program(memory, environment));
  call.rdi = start.rsp - path.size() - 1;
  DROVER_CHECK(memory.write(ForeignAddress(call.rdi), as_bytes(path + '\0')));
  call.rsi = start.rsp + kWordBytes;
  call.rdx = environment.value();
  call.rax = SYS_execve;
  call.rip -= kSyscallBytes;
  return thread.set_registers(call);
}

}  // namespace

bool may_have_lost_privileges(pid_t pid) {
  if (may_trace_all()) return false;
  const std::string program = fmt::format("/proc/{}/exe", pid);
  struct statx status {};
  if (::statx(AT_FDCWD, program.c_str(), AT_STATX_DONT_SYNC, STATX_MODE, &status) < 0)
    return errno == EACCES;
  return (status.stx_mode & (S_ISUID | S_ISGID)) != 0 ||
         ::getxattr(program.c_str(), "security.capability", nullptr, 0) > 0;
}

Status detach_after_exec(TracedThread thread) {
  if (may_have_lost_privileges(thread.tid())) DROVER_CHECK(aim_at_second_exec(thread));
  return thread.detach();
}

}  // namespace drover

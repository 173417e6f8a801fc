#include "migrate/tasks/fresh_process.h"

#include <elf.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

#include <csignal>

#include "common/kernel_file.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

Result<int> FreshProcess::await_stop() const {
  siginfo_t info{};
  while (::waitid(P_PID, pid_, &info, WEXITED | WSTOPPED | WNOWAIT | __WALL) < 0)
    if (errno != EINTR) return errno_error("waitid");
  if (info.si_code != CLD_TRAPPED) return process_gone("it has been killed");
  return info.si_status;
}

Status FreshProcess::run_to_call_stop() {
  for (;;) {
    if (!thread().resume_to_syscall()) return errno_error("ptrace");
    DROVER_TRY(const int stop, await_stop());
    if (stop == (SIGTRAP | 0x80)) return {};
    if (stop < NSIG) signals_.push_back(stop);
  }
}

Result<long> FreshProcess::call(long number, const Arguments& arguments) {
  Registers before{}, after{};
  if (!thread().read_registers(before)) return errno_error("ptrace");
  const auto code = thread().peek(ForeignAddress(before.rip));
  if (!code) return errno_error("ptrace");
  DROVER_CHECK(aim_at_call(number, arguments));
  DROVER_CHECK(run_to_call_stop());
  DROVER_CHECK(run_to_call_stop());
  if (!thread().read_registers(after) || !thread().poke(ForeignAddress(before.rip), *code) ||
      !thread().set_registers(before))
    return errno_error("ptrace");
  return static_cast<long>(after.rax);
}

Status FreshProcess::aim_at_call(long number, const Arguments& arguments) const {
  constexpr long kSyscallInstruction = 0x050f;
  Registers registers{};
  if (!thread().read_registers(registers)) return errno_error("ptrace");
  registers.rax = number;
  registers.rdi = arguments[0];
  registers.rsi = arguments[1];
  registers.rdx = arguments[2];
  registers.r10 = arguments[3];
  if (!thread().poke(ForeignAddress(registers.rip), kSyscallInstruction) ||
      !thread().set_registers(registers))
    return errno_error("ptrace");
  return {};
}

Result<std::vector<int>> FreshProcess::pending_signals() const {
  std::vector<int> signals;
  std::array<siginfo_t, 16> infos;
  for (const std::uint32_t queue : {0U, std::uint32_t{PTRACE_PEEKSIGINFO_SHARED}}) {
    const long count = thread().peek_signals(queue, 0, infos);
    if (count < 0) return process_gone("it has been killed");
    for (long i = 0; i < count; ++i) signals.push_back(infos[i].si_signo);
  }
  return signals;
}

std::uint64_t FreshProcess::auxiliary_value(const std::string& proc, std::uint64_t type) const {
  const std::string all = read_kernel_text(proc + "/" + std::to_string(pid_) + "/auxv");
  for (std::size_t at = 0; at < all.size(); at += sizeof(Elf64_auxv_t)) {
    const auto entry =
        unpacked<Elf64_auxv_t>(std::string_view(all).substr(at, sizeof(Elf64_auxv_t)));
    if (entry.a_type == type) return entry.a_un.a_val;
  }
  return 0;
}

}  // namespace drover::tasks

#include "migrate/tasks/holder/parked_exec.h"

#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <thread>

#include "migrate/tasks/task.h"

namespace drover::tasks {
namespace {

/// The stack begins with argc, argv and envp (the System V ABI for x86-64).
std::string parking_code(pid_t tracer) {
  using namespace std::string_literals;
  const auto word = [](long value) { return packed(static_cast<std::uint32_t>(value)); };
  const auto call = [&](long number) { return "\xb8" + word(number) + "\x0f\x05"; };
  const std::string allow = "\xbf" + word(PR_SET_PTRACER) + "\xbe" + word(tracer) + call(SYS_prctl);
  const std::string sleep = "\x31\xf6\xba" + word(ParkedExec::kSleep.count()) + call(SYS_poll);
  const std::string execute =
      "\x58"                     // pop %rax
      "\x48\x89\xe6"             // mov %rsp, %rsi
      "\x48\x8d\x54\xc6\x08"s +  // lea 8(%rsi, %rax, 8), %rdx
      call(SYS_execve) +
      "\xbf" + word(127) + call(SYS_exit_group);
  const std::string name_program = "\x48\x8d\x3d" + word(std::ssize(execute));  // lea (%rip), %rdi
  return allow + sleep + name_program + execute + "/proc/self/exe";
}

}  // namespace

Result<ParkedExec> ParkedExec::park(TracedThread process, pid_t tracer) {
  constexpr unsigned kSegmentOf64Bits = 0x33;
  ParkedExec parked;
  parked.process_ = process;
  DROVER_CHECK(process.read_registers(parked.registers_));
  if (parked.registers_.cs != kSegmentOf64Bits) return refusal("it is a 32-bit program");
  parked.registers_.rax = 0;  // the kernel has yet to store the call's result
  DROVER_TRY(parked.original_, parked.read_code());
  parking_code(tracer).copy(reinterpret_cast<char*>(parked.ours_.data()), sizeof parked.ours_);
  Registers at_ours = parked.registers_;
  at_ours.rip = parked.page().value();
  DROVER_CHECK(parked.write_code(parked.ours_));
  DROVER_CHECK(process.set_registers(at_ours));
  DROVER_CHECK(process.detach());
  return parked;
}

// Yama refuses until the process has made its first call.
bool ParkedExec::seize() const {
  const auto deadline = std::chrono::steady_clock::now() + kSleep / 2;
  for (std::chrono::microseconds pause{50}; !TracedThread::seize(pid(), PTRACE_O_TRACESYSGOOD);
       pause += pause / 4) {
    if (errno != EPERM || std::chrono::steady_clock::now() >= deadline) return false;
    std::this_thread::sleep_for(pause);
  }
  static_cast<void>(process_.interrupt());
  return true;
}

void ParkedExec::restore() const {
  if (const auto code = read_code(); code && *code == ours_ && write_code(original_))
    static_cast<void>(process_.set_registers(registers_));
}

/// The first instruction's, from its beginning: the next page may not be executable.
ForeignAddress ParkedExec::page() const {
  return ForeignAddress(registers_.rip - registers_.rip % ::getpagesize());
}

Result<ParkedExec::Code> ParkedExec::read_code() const {
  Code code{};
  for (std::size_t i = 0; i < code.size(); ++i) {
    DROVER_TRY(code[i], process_.peek(page() + i * sizeof(long)));
  }
  return code;
}

Status ParkedExec::write_code(const Code& code) const {
  for (std::size_t i = 0; i < code.size(); ++i)
    DROVER_CHECK(process_.poke(page() + i * sizeof(long), code[i]));
  return {};
}

}  // namespace drover::tasks

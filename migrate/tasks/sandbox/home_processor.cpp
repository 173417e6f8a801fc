#include "migrate/tasks/sandbox/home_processor.h"

#include <asm/prctl.h>
#include <cpuid.h>
#include <dlfcn.h>
#include <sched.h>
#include <sys/auxv.h>
#include <sys/syscall.h>

#include <csignal>

#include "migrate/tasks/fresh_process.h"
#include "migrate/tasks/sandbox/launcher.h"

namespace drover::tasks {
namespace {

/// How registers are saved is up to the node's CPU (Intel SDM vol. 1, 13.2).
constexpr std::uint32_t kSavedStateLeaf = 0xD;

/// Without what differs among the CPUs of one machine, or by their number (Intel SDM vol. 2A,
/// "CPUID").
std::vector<CpuidAnswer> processor_traits(const CpuidTable& table) {
  constexpr std::uint32_t kCacheLeaf = 4, kCaches = 5, kCacheTypeAndLevel = 0xff;
  std::vector<CpuidAnswer> traits{table.answer(1, 0), table.answer(7, 1)};
  traits.front().ebx = 0;
  for (const std::uint32_t leaf : {0x0U, 0x2U, 0x7U}) traits.push_back(table.answer(leaf, 0));
  for (std::uint32_t leaf = 0x8000'0001; leaf <= 0x8000'0006; ++leaf)
    traits.push_back(table.answer(leaf, 0));
  for (std::uint32_t cache = 0; cache < kCaches; ++cache)
    traits.emplace_back(table.answer(kCacheLeaf, cache)).eax &= kCacheTypeAndLevel;
  return traits;
}

/// Found before the first task: the library must not search a view for it. 0 if there is none.
const std::uint64_t kGetcpuOffset = [] {
  void* const vdso = ::dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD);
  const void* const function = vdso != nullptr ? ::dlsym(vdso, "__vdso_getcpu") : nullptr;
  if (function == nullptr) return std::uint64_t{0};
  return reinterpret_cast<std::uint64_t>(function) - ::getauxval(AT_SYSINFO_EHDR);
}();

}  // namespace

bool is_same_processor(const CpuidTable& one, const CpuidTable& other) {
  return processor_traits(one) == processor_traits(other);
}

HomeProcessor::HomeProcessor(const wire::ToInit& order) {
  if (auto table = CpuidTable::decode(as_bytes(order.cpuid()))) cpuid_ = *std::move(table);
  cpu_set_t at_home{}, here{}, both{};
  order.start().cpus().copy(reinterpret_cast<char*>(&at_home), sizeof at_home);
  ::sched_getaffinity(0, sizeof here, &here);
  CPU_AND(&both, &at_home, &here);
  if (CPU_EQUAL(&both, &here)) return;
  for (std::uint32_t cpu = 0; cpu < CPU_SETSIZE && !cpu_number_; ++cpu)
    if (CPU_ISSET(cpu, &at_home)) cpu_number_ = cpu;
}

Status HomeProcessor::show_to(pid_t process) const {
  DROVER_CHECK(hide_cpu_number(process));
  if (!cpuid_) return {};
  FreshProcess fresh(process);
  DROVER_CHECK(fresh.run_to_call_stop());
  DROVER_TRY(const long result, fresh.call(SYS_arch_prctl, {ARCH_SET_CPUID, 0}));
  for (const int signal : fresh.take_signals()) ::kill(process, signal);
  if (result < 0) return node_refusal("it has another CPU model than home, and cannot trap CPUID");
  return {};
}

bool HomeProcessor::answer_cpuid(pid_t thread) const {
  constexpr std::uint16_t kCpuidInstruction = 0xa20f;
  if (!cpuid_) return false;
  const auto traced = TracedThread::born_traced(thread);
  const auto info = traced.signal_info();
  Registers registers{};
  if (!info || info->si_code != SI_KERNEL || !traced.read_registers(registers)) return false;
  const auto code = traced.peek(ForeignAddress(registers.rip));
  if (!code || (*code & UINT16_MAX) != kCpuidInstruction) return false;
  const auto leaf = static_cast<std::uint32_t>(registers.rax);
  const auto subleaf = static_cast<std::uint32_t>(registers.rcx);
  CpuidAnswer answer = cpuid_->answer(leaf, subleaf);
  if (leaf == kSavedStateLeaf) {
    const std::uint32_t instructions = answer.eax;
    __cpuid_count(leaf, subleaf, answer.eax, answer.ebx, answer.ecx, answer.edx);
    if (subleaf == 1) answer.eax = instructions;
  }
  registers.rax = answer.eax;
  registers.rbx = answer.ebx;
  registers.rcx = answer.ecx;
  registers.rdx = answer.edx;
  registers.rip += sizeof kCpuidInstruction;
  return traced.set_registers(registers).ok();
}

Status HomeProcessor::hide_cpu_number(pid_t process) const {
  using namespace std::string_literals;
  if (!cpu_number_ || kGetcpuOffset == 0) return {};
  const std::string code =
      "\x31\xc0"                         // xor %eax, %eax
      "\x48\x85\xf6\x74\x02\x89\x06"     // if (%rsi) *%rsi = 0
      "\x48\x85\xff\x74\x06\xc7\x07"s +  // if (%rdi) *%rdi = the number
      packed(*cpu_number_) +
      "\xc3\xcc\xcc\xcc";  // ret
  const FreshProcess fresh(process);
  const ForeignAddress function(fresh.auxiliary_value(kOwnProc, AT_SYSINFO_EHDR) + kGetcpuOffset);
  for (std::size_t at = 0; at < code.size(); at += sizeof(long)) {
    const auto word = unpacked<long>(code.substr(at, sizeof(long)));
    if (!fresh.thread().poke(function + at, word)) return errno_error("write to the vDSO");
  }
  return {};
}

}  // namespace drover::tasks

#include "remote-syscall/guest/cpu/cpu_numbers.h"

#include <bit>
#include <vector>

namespace drover {
namespace {

/// Threads get different ones, so that they do not all contend for one entry of a table.
std::uint32_t cpu_number_of(const Body& body, const BodyThread& thread) {
  std::vector<std::uint32_t> allowed;
  for (std::uint32_t cpu = 0; thread.schedule && cpu < body.emulated_cpus; ++cpu)
    if ((thread.schedule->cpus.at(cpu / 64) >> cpu % 64 & 1) != 0) allowed.push_back(cpu);
  return allowed.empty() ? 0 : allowed[static_cast<std::size_t>(thread.home_tid) % allowed.size()];
}

bool put_numbers(const Body& body, std::uint64_t at, std::initializer_list<std::uint32_t> numbers) {
  return at == 0 ||
         body.memory.write_as_process(ForeignAddress(at), std::as_bytes(std::span(numbers)));
}

/// An area begins with cpu_id_start and cpu_id. What is unusual is left to home.
ShortAnswer answer_rseq(const Body& body, BodyThread& thread, const CallArguments& a) {
  constexpr std::uint32_t kUnregister = 1, kNoCpu = UINT32_MAX, kLeastSize = 32;
  const RseqRegistration asked{a[0], static_cast<std::uint32_t>(a[1]),
                               static_cast<std::uint32_t>(a[3])};
  const auto flags = static_cast<std::uint32_t>(a[2]);
  if (asked.signature != kUsualRseqSignature || flags > kUnregister) return {};
  if (thread.rseq.pointer != 0) {
    if (asked.pointer != thread.rseq.pointer || asked.size != thread.rseq.size) return -EINVAL;
    if (flags != kUnregister) return -EBUSY;
    if (!put_numbers(body, asked.pointer, {0, kNoCpu})) return {};
    thread.rseq = {};
    return 0;
  }
  // Which larger sizes are valid depends on home's kernel, which has to take it at the homecoming.
  const bool is_valid =
      asked.size == kLeastSize || (asked.size > 0 && asked.size == body.leader().rseq.size);
  const std::uint32_t cpu = cpu_number_of(body, thread);
  if (flags != 0 || !is_valid || asked.pointer == 0 ||
      asked.pointer % std::bit_ceil(asked.size) != 0 ||
      !put_numbers(body, asked.pointer, {cpu, cpu}))
    return {};
  thread.rseq = asked;
  return 0;
}

}  // namespace

ShortAnswer answer_cpu_numbers(const Body& body, BodyThread& thread, int number,
                               const CallArguments& arguments) {
  if (number == SYS_rseq) return answer_rseq(body, thread, arguments);
  const bool is_put = put_numbers(body, arguments[0], {cpu_number_of(body, thread)}) &&
                      put_numbers(body, arguments[1], {0});
  return is_put ? ShortAnswer(0) : std::nullopt;
}

void apply_schedule(const Body& body, const BodyThread& thread) {
  std::optional<Schedule> here = thread.schedule;
  if (body.emulated_cpus > 0) {
    const std::uint32_t cpu = cpu_number_of(body, thread);
    put_numbers(body, thread.rseq.pointer, {cpu, cpu});
    if (here) here->cpus = body.cpus;
  }
  if (here) follow_schedule(thread.tid, *here, body.cpus);
}

}  // namespace drover

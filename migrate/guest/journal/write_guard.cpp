#include "migrate/guest/journal/write_guard.h"

#include <sys/syscall.h>

#include <bit>

#include "migrate/journal/call_description.h"
#include "remote-syscall/body_messages.h"

namespace drover {
namespace {

constexpr std::chrono::seconds kFreePeriod{1};
/// Among eight writes. A helper thread that puts in a line now and then makes no race.
constexpr int kChangesOfSeveralWriters = 3;
constexpr std::size_t kMostRemembered = 4096;

}  // namespace

Result<bool> WriteGuard::admits(const HeldCall& call) {
  const bool writes =
      writes_to_stream(call.number) || call.number == SYS_sendto || call.number == SYS_sendmsg;
  const std::int32_t tid = call.thread.home_tid;
  if (!writes || body_.threads.size() == 1 || released_.erase(tid) > 0) return true;
  if (outputs_.size() > kMostRemembered)
    std::erase_if(outputs_, [](const auto& one) { return one.second.held.empty(); });
  const int fd = static_cast<int>(call.arguments[0]);
  Output& output = outputs_[fd];
  if (output.held.contains(tid)) return false;

  const auto now = Clock::now();
  const std::int32_t last = std::exchange(output.writer, tid);
  output.changes =
      static_cast<std::uint8_t>(output.changes << 1 | (last != 0 && last != tid ? 1 : 0));
  const bool has_several = std::popcount(output.changes) >= kChangesOfSeveralWriters;
  if (!output.is_asked_for && !output.awaits_snapshot) {
    if (now < output.free_until && (!has_several || output.was_told_of_several)) return true;
    output.was_told_of_several = has_several;
    if (!has_several && !have_others_worked(tid)) {
      output.free_until = now + kFreePeriod;
      return true;
    }
    output.is_asked_for = true;
    DROVER_CHECK(home_.send(type(FrameType::kAskToWrite),
                            encode_record(WriteAsked{fd, has_several ? 1U : 0U})));
  }
  output.held.insert(tid);
  return false;
}

Status WriteGuard::on_answer(ByteView payload) {
  DROVER_TRY(const auto allowed, decode_record<WriteAllowed>(payload, "permission to write"));
  const auto found = outputs_.find(allowed.fd);
  if (found == outputs_.end()) return {};
  Output& output = found->second;
  output.is_asked_for = false;
  output.awaits_snapshot = allowed.when == WriteAllowed::kAfterSnapshot;
  output.free_until = {};
  if (output.awaits_snapshot) return {};
  output.free_until = Clock::now() + kFreePeriod;
  release(output);
  return {};
}

void WriteGuard::note_snapshot_end() {
  for (auto& [fd, output] : outputs_)
    if (std::exchange(output.awaits_snapshot, false)) release(output);
}

// The helpers of a pool's worker only wait, and its exact replay does not depend on them.
bool WriteGuard::have_others_worked(std::int32_t writer) {
  constexpr std::uint64_t kLeastWorkNs = 20'000'000, kLeastShareOneIn = 10;
  if (cpu_of_thread_and_all_.size() > kMostRemembered) cpu_of_thread_and_all_.clear();
  const std::pair now(body_.cpu.thread(body_, writer).used.runtime,
                      body_.cpu.process(body_).used.runtime);
  const auto before = std::exchange(cpu_of_thread_and_all_[writer], now);
  const std::uint64_t own = now.first - before.first, all = now.second - before.second;
  return all > own + std::max(kLeastWorkNs, all / kLeastShareOneIn);
}

void WriteGuard::release(Output& output) { released_.merge(std::exchange(output.held, {})); }

}  // namespace drover

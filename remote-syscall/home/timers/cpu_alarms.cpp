#include "remote-syscall/home/timers/cpu_alarms.h"

#include <algorithm>
#include <tuple>

#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/timers/cpu_timer.h"

namespace drover {
namespace {

constexpr std::uint64_t kNever = CpuWatchMessage::kNever;
/// What a guest does not know of its watch: so large a part of what is left.
constexpr std::uint64_t kUnknownPart = 16;

CpuWatchMessage watch_for(HomeCpuClocks::Now& now, std::span<const CpuWait> waits) {
  CpuWatchMessage wanted;
  for (const auto& [clock, at] : waits) {
    if (clock.thread > 0) wanted.threads.push_back({clock.thread, clock.clock, kNever});
    // What is due already waits for a thread of P's, not for the body.
    if (!at || *at <= now.both(clock)) continue;
    const std::uint64_t away = *at - std::min(*at, now.own(clock));
    if (clock.thread > 0) {
      wanted.threads.push_back({clock.thread, clock.clock, away});
    } else {
      std::uint64_t& ring = wanted.process.at(static_cast<std::size_t>(clock.clock));
      ring = std::min(ring, away);
    }
  }
  std::ranges::sort(wanted.threads, [](const WatchedThread& a, const WatchedThread& b) {
    return std::tie(a.tid, a.clock, a.at) < std::tie(b.tid, b.clock, b.at);
  });
  // The earliest of each.
  const auto same = [](const WatchedThread& a, const WatchedThread& b) {
    return a.tid == b.tid && a.clock == b.clock;
  };
  wanted.threads.erase(std::unique(wanted.threads.begin(), wanted.threads.end(), same),
                       wanted.threads.end());
  return wanted;
}

}  // namespace

Status HomeCpuAlarms::tell_guest(Now& now, std::span<const CpuWait> waits, SecureChannel& channel) {
  CpuWatchMessage wanted = watch_for(now, waits);
  if (!is_news(now, wanted)) return {};
  DROVER_CHECK(channel.send(type(FrameType::kCpuWatch), wanted.encode()));
  waited_for_ = wanted != CpuWatchMessage{};
  said_ = std::move(wanted);
  return {};
}

Status HomeCpuAlarms::set_on_p(Now& now, std::span<const CpuWait> waits) {
  std::array<std::optional<std::uint64_t>, kCpuClocks.size()> ring;
  for (const auto& [id, at] : waits) {
    if (!at || *at <= now.both(id)) continue;
    const std::uint64_t left = std::max(cpu_tick(), *at - now.both(id));
    const CpuClock clock = id.thread > 0 ? CpuClock::kRuntime : id.clock;
    auto& earliest = ring.at(static_cast<std::size_t>(clock));
    const std::uint64_t then = bounded_sum(now.home({clock, 0}), left);
    earliest = std::min(earliest.value_or(kNever), then);
  }
  const bool none = std::ranges::none_of(ring, [](const auto& at) { return at.has_value(); });
  if (none && !alarm_) return {};
  if (!alarm_) alarm_.emplace(pid_);
  for (const CpuClock clock : kCpuClocks) {
    DROVER_CHECK(alarm_->set(clock, ring.at(static_cast<std::size_t>(clock))));
  }
  if (none) alarm_.reset();
  return {};
}

void HomeCpuAlarms::guest_has_rung() {
  if (!said_) return;
  said_->process.fill(kNever);
  for (WatchedThread& thread : said_->threads) thread.at = kNever;
}

// Whether the guest is to be told: of another wait, or of one that is much shorter because P has
// used something.
bool HomeCpuAlarms::is_news(const Now& now, const CpuWatchMessage& wanted) const {
  if (!said_ || waited_for_ != (wanted != CpuWatchMessage{})) return true;
  const auto differs = [](std::uint64_t said, std::uint64_t at, std::uint64_t used) {
    if (said == kNever || at == kNever) return said != at;
    const std::uint64_t left = at > used ? at - used : 0;
    const std::uint64_t by = said > at ? said - at : at - said;
    return by >= std::max(cpu_tick(), left / kUnknownPart);
  };
  for (const CpuClock clock : kCpuClocks) {
    const auto index = static_cast<std::size_t>(clock);
    const std::uint64_t used = now.away({clock, 0});
    if (differs(said_->process.at(index), wanted.process.at(index), used)) return true;
  }
  return !std::ranges::equal(said_->threads, wanted.threads,
                             [&](const WatchedThread& a, const WatchedThread& b) {
                               return a.tid == b.tid && a.clock == b.clock &&
                                      !differs(a.at, b.at, now.away({b.clock, b.tid}));
                             });
}

}  // namespace drover

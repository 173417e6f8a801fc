#include "remote-syscall/cpu_account.h"

#include <algorithm>

namespace drover {
namespace {

constexpr std::uint64_t kMostTime = INT64_MAX / 4;

/// a * b / c, which is no more than a.
std::uint64_t part_of(std::uint64_t a, std::uint64_t b, std::uint64_t c) {
  __extension__ using Wide = unsigned __int128;
  return static_cast<std::uint64_t>(Wide{a} * b / c);
}

}  // namespace

void ShownCpuTime::show(const CpuTime& used) {
  if (user + system >= used.runtime) return;
  const std::uint64_t ticks = used.user + used.system;
  std::uint64_t now_system = ticks == 0 ? 0 : part_of(used.runtime, used.system, ticks);
  now_system = std::max(now_system, system);
  std::uint64_t now_user = used.runtime - std::min(now_system, used.runtime);
  if (now_user < user) {
    now_user = user;
    now_system = used.runtime - user;
  }
  user = now_user;
  system = now_system;
}

bool is_possible(const CpuAccount& account) {
  const std::uint64_t all[] = {account.used.runtime, account.used.user, account.used.system,
                               account.shown.user, account.shown.system};
  return std::ranges::all_of(all, [](std::uint64_t time) { return time <= kMostTime; });
}

}  // namespace drover

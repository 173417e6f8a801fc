#include "migrate/tasks/kinds/task_kinds.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/text.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {
namespace {

using Seconds = TaskKinds::Seconds;

/// The delay of a task that does nothing, and of its bytes at 1 Gbit/s.
constexpr Seconds kCostOfTask{0.02}, kCostOfByte{8e-9};
constexpr double kShareEarned = 0.5, kShareRepaid = 0.02;
/// A kind that has to run twice on idle nodes still gains.
constexpr double kShareOfConflict = 0.25;
/// Of the limit: the next one may take longer, or meet a slower CPU.
constexpr double kSurelyShort = 0.75;
constexpr Seconds kMostBalance{30};

}  // namespace

TaskKind TaskKind::of(uid_t uid, const std::string& parent, const std::string& program,
                      std::string_view arguments) {
  constexpr std::size_t kWords = 4, kMostBytes = 512;
  std::string key = fmt::format("{}/{}/{}", uid, parent, program);
  TaskKind kind{checksum(key)};
  auto words = split_words(arguments.substr(0, kMostBytes), std::string_view("\0 \t\n=", 5));
  words.resize(kWords);
  for (std::string& word : words) {
    std::erase_if(word, [](char letter) { return letter >= '0' && letter <= '9'; });
    key += " " + word;
  }
  kind.command = checksum(key);
  return kind;
}

bool TaskKinds::is_worth_trying(const TaskKind& kind) const {
  const Account account = find(kind);
  return account.balance > Seconds::zero() && !account.is_long;
}

bool TaskKinds::is_brief(const TaskKind& kind) const {
  const auto found = accounts_.find(kind.command);
  return found != accounts_.end() && found->second.is_brief.value_or(false);
}

Seconds TaskKinds::cpu_limit(const TaskKind& kind, bool is_recipe) const {
  constexpr double kSpread = 10;
  return is_recipe ? kLongest : std::min(kLongest, kProbation + find(kind).longest * kSpread);
}

void TaskKinds::add_task(const TaskKind& kind, const wire::Outcome& outcome, Seconds elapsed,
                         bool recurs) {
  const Seconds used = std::min(kLongest, Seconds(static_cast<double>(outcome.cpu_ns()) / 1e9));
  const Seconds cost = kCostOfTask + std::min(elapsed, kCostOfByte * outcome.bytes());
  const wire::Cause cause = outcome.discard().cause();
  if (outcome.has_discard() && (cause == wire::NODE || cause == wire::RECALLED)) return;
  for (Account* const account : accounts(kind)) {
    account->is_nested = outcome.has_discard() && cause == wire::NESTED;
    if (!outcome.has_discard() || cause == wire::STATUS || used >= kBrief)
      account->is_brief = account->is_brief.value_or(true) && used < kBrief;
    if (!outcome.has_discard()) {
      account->balance = std::min(kMostBalance, account->balance + (used - cost) * kShareEarned);
      account->longest = std::max(account->longest, used);
      account->is_long = false;
    } else if (cause == wire::TIME) {
      account->is_long = true;
    } else if (cause == wire::STATUS) {  // Failures lets that happen only once in a job
      account->balance -= cost;
    } else if ((cause == wire::CONFLICT || cause == wire::TIMER) && !recurs) {
      account->balance -= cost + used * kShareOfConflict;
    } else {
      account->balance -= cost + (cause == wire::IDLE ? std::max(used, elapsed) : used);
    }
  }
}

void TaskKinds::add_ordinary_run(const TaskKind& kind, Seconds elapsed) {
  for (Account* const account : accounts(kind)) {
    if (account->balance <= Seconds::zero()) account->balance += elapsed * kShareRepaid;
    if (elapsed > kLongest * kSurelyShort) continue;
    account->is_long = false;
    account->longest = std::max(account->longest, elapsed);
  }
}

TaskKinds::Account TaskKinds::find(const TaskKind& kind) const {
  for (const std::uint64_t key : {kind.command, kind.program})
    if (const auto found = accounts_.find(key); found != accounts_.end()) return found->second;
  return {};
}

std::array<TaskKinds::Account*, 2> TaskKinds::accounts(const TaskKind& kind) {
  if (accounts_.size() >= kMostKinds) accounts_.clear();
  return {&accounts_[kind.command], &accounts_[kind.program]};
}

}  // namespace drover::tasks

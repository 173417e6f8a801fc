#include "common/placement/task_accounts.h"

#include <algorithm>

namespace drover {
namespace {

/// A new command may lose what five tasks cost.
constexpr double kOpeningCredit = 5 * TaskAccounts::kCostOfTask.count();
/// Seconds of home's CPU for reading, hashing and encrypting a byte.
constexpr double kCostOfByte = 8e-9;
/// A command of which two in three commit still gains.
constexpr double kShareEarned = 0.5;
/// The past counts for no more than one task of the longest kind, either way.
constexpr double kMostBalance = TaskAccounts::kLongest.count() * kShareEarned;
/// The next run may take longer, or meet a slower CPU.
constexpr TaskAccounts::Seconds kSurelyShort = TaskAccounts::kLongest * 0.75;

/// Short commands earn credit for two that turn out to be long, and no more: a pilot run must not
/// pay for a whole sweep.
void change_probation_balance(local::ProgramRecord::AsTask& account, double seconds) {
  constexpr double kMostCredit = 2 * TaskAccounts::kProbation.count();
  account.set_probation_balance(
      std::clamp(account.probation_balance() + seconds, -kMostBalance, kMostCredit));
}

double change_of_balance(const TaskAccounts::Run& run, double used) {
  using End = TaskAccounts::End;
  const double elapsed = run.elapsed.count();
  const double cost =
      TaskAccounts::kCostOfTask.count() + std::min(elapsed, kCostOfByte * run.bytes);
  switch (run.end) {
    case End::kCommitted:
      return (used - cost) * kShareEarned;
    case End::kTooLong:
    case End::kLink:  // the link belongs to the place, so only the bytes are held against it
      return 0;
    case End::kFailed:
      return -cost;
    case End::kConflict:  // one that has to run twice on idle nodes still gains
      return -cost - used * kShareEarned / 2;
    case End::kIdle:
      return -cost - std::max(used, elapsed);
    case End::kNested:
    case End::kUnfit:
      break;
  }
  return -cost - used;
}

}  // namespace

bool TaskAccounts::is_worth_trying(const ProgramKey& key) const {
  const Account& account = find(key);
  const bool is_on_probation = key.exact != 0 && longest_run(key) == Seconds(0);
  return account.balance() > -kOpeningCredit && !account.is_long() &&
         (!is_on_probation || account.probation_balance() > -kOpeningCredit);
}

bool TaskAccounts::is_brief(const ProgramKey& key) const {
  const local::ProgramRecord* const record = records_.find(key.command);
  return record != nullptr && record->task().is_brief();
}

TaskAccounts::Seconds TaskAccounts::cpu_limit(const ProgramKey& key) const {
  constexpr double kSpread = 2;
  return key.exact == 0 ? kLongest : std::min(kLongest, kProbation + longest_run(key) * kSpread);
}

TaskDemand TaskAccounts::demand(const ProgramKey& key) const {
  const Account& account = find(key);
  if (account.runs() <= 0) return {};
  const double seconds = std::max(account.seconds(), kCostOfTask.count());
  // A task that was discarded tells only that its command takes longer than it ran.
  return {account.longest() > 0 ? account.seconds() / account.runs() : 0,
          account.link_bytes() / seconds, account.memory_bytes()};
}

void TaskAccounts::add_task(const ProgramKey& key, const Run& run) {
  const double used = std::min(kLongest, run.used).count();
  const bool has_ended = run.end == End::kCommitted || run.end == End::kFailed;
  if (run.end == End::kCommitted || run.end == End::kTooLong)
    note_run(key, run.end == End::kCommitted ? run.used : kLongest);
  for (const std::uint64_t one : {key.command, key.program}) {
    // That one recipe runs make says nothing of the other commands of its shell.
    if (run.end == End::kNested && one == key.program) continue;
    Account& account = *records_.change(one).mutable_task();
    account.set_is_nested(run.end == End::kNested);
    if (has_ended || run.used >= kBrief)
      account.set_is_brief((!account.has_is_brief() || account.is_brief()) && run.used < kBrief);
    account.set_balance(
        std::clamp(account.balance() + change_of_balance(run, used), -kMostBalance, kMostBalance));
    if (run.end == End::kTooLong && key.exact == 0) account.set_is_long(true);
    if (run.end == End::kTooLong && key.exact != 0)
      change_probation_balance(account, -std::max(used, kProbation.count()));
    if (run.end == End::kCommitted) {
      change_probation_balance(account, used * kShareEarned);
      // The peak fades, so that one large file does not count for ever. A node's word counts only
      // so far.
      constexpr std::uint64_t kMostPeakBytes = std::uint64_t{16} << 30;
      account.set_memory_bytes(std::clamp(run.peak_bytes, account.memory_bytes() / 20 * 19,
                                          std::max(kMostPeakBytes, account.memory_bytes())));
      account.set_longest(std::max(account.longest(), used));
      account.set_is_long(false);
    }
    if (run.end != End::kCommitted && run.end != End::kLink) continue;
    account.set_runs((1 - kLatestWeight) * account.runs() + 1);
    account.set_seconds((1 - kLatestWeight) * account.seconds() + used);
    account.set_link_bytes((1 - kLatestWeight) * account.link_bytes() + run.link_bytes);
  }
}

// Bytes are counted only away, and may have been those of a cold cache. So they fade as a debt
// does.
void TaskAccounts::add_ordinary_run(const ProgramKey& key, Seconds elapsed) {
  note_run(key, elapsed);
  const double repaid = elapsed.count() * kRiskedShare;
  const bool was_nested = is_nested(key);
  for (const std::uint64_t one : {key.command, key.program}) {
    if (was_nested && one == key.program) continue;
    Account& account = *records_.change(one).mutable_task();
    if (account.balance() <= -kOpeningCredit) account.set_balance(account.balance() + repaid);
    if (const double owed = -account.probation_balance(); owed > 0)
      change_probation_balance(account, std::min(owed, repaid));
    const double seconds = std::max(account.seconds(), kCostOfTask.count());
    account.set_link_bytes(account.link_bytes() * seconds / (seconds + repaid));
    if (elapsed > kSurelyShort) continue;
    account.set_is_long(false);
    account.set_longest(std::max(account.longest(), elapsed.count()));
  }
}

TaskAccounts::Seconds TaskAccounts::longest_run(const ProgramKey& key) const {
  const local::ProgramRecord* const record = records_.find(key.exact);
  return Seconds(record != nullptr ? record->task().longest() : 0);
}

// A command that passes its probation easily needs no record.
void TaskAccounts::note_run(const ProgramKey& key, Seconds time) {
  if (key.exact == 0 || time < kProbation / 2) return;
  const Seconds known = longest_run(key);
  const Seconds longest = time > kSurelyShort ? Seconds(0) : std::max(known, time);
  if (longest != known) records_.change(key.exact).mutable_task()->set_longest(longest.count());
}

const TaskAccounts::Account& TaskAccounts::find(const ProgramKey& key) const {
  for (const std::uint64_t one : {key.command, key.program})
    if (const auto* record = records_.find(one); record != nullptr && record->has_task())
      return record->task();
  return Account::default_instance();
}

}  // namespace drover

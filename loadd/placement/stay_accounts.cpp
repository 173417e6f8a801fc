#include "loadd/placement/stay_accounts.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "common/local/states.h"
#include "loadd/placement/run_watch.h"

namespace drover {
namespace {

/// For each second of a deputy and P: the daemons and the network stack work for them, too.
constexpr double kPaidPerSecond = 1.25;
/// A name such as python3 stands for many programs, so a new job is bound by little of the past.
constexpr double kMostInherited = 1;
/// Old gains are not to pay for a long phase of losses.
constexpr double kMostSaved = 10;
/// A dearer trial has to be saved up for, unless the process has run for so long that its length is
/// no longer a guess.
constexpr double kMostFreeTrial = 0.6, kLongRun = 30;
/// A stay that ends within so much CPU time was one of a start; that is over by so much more.
constexpr double kLongestStart = 2, kBeyondStart = 0.5;
/// Of a CPU: a deputy's heartbeats, which are not to put a sleeper in debt.
constexpr double kIdleDeputy = 0.01;
/// A homecoming, which also outweighs a snapshot.
constexpr double kReturnCost = 0.1, kReturnCostPerByte = 10e-9;
/// A lookup by which home learns what to send ahead for later runs.
constexpr double kLearnedLookup = 0.3e-3;

double as_seconds(std::uint64_t ns) { return static_cast<double>(ns) / 1e9; }

/// Counters begin anew when migrated does.
double growth(double before, double now) { return std::max(0.0, now - before); }

std::string debt_in_words(const char* whose, double balance) {
  return fmt::format(
      "{} moves have cost its home more than they saved; the next is tried after {:.1f} s of CPU "
      "time",
      whose, std::max(0.1, -balance / StayAccounts::kAllowedShare));
}

}  // namespace

void StayAccounts::update(TimePoint now, const local::JobList& list) {
  for (auto& [pid, process] : processes_) process.is_listed = false;
  for (const local::Job& job : list.jobs()) update(now, job);
  for (auto& [pid, process] : processes_)
    if (!process.is_listed) settle(process);
  std::erase_if(processes_, [](const auto& entry) { return !entry.second.is_listed; });
  sum_up(now);

  std::set<std::string_view> running;
  for (const local::Job& job : list.jobs()) running.insert(job.root_job());
  const bool has_room = accounts_.size() <= processes_.size() + kMostPrograms;
  std::erase_if(accounts_, [&](const auto& entry) {
    const bool is_needed = has_room && running.contains(entry.first.first);
    return entry.second.use_count() == 1 && !is_needed;
  });
}

void StayAccounts::update(TimePoint now, const local::Job& job) {
  const JobStatus status = job_status_named(job.state());
  const Counters latest = Counters::of(now, job);
  auto found = processes_.find(job.pid());
  if (status == JobStatus::kEnded || status == JobStatus::kTask) {
    if (found != processes_.end() && found->second.stay) count(found->second, job, latest);
    return;
  }
  if (found == processes_.end()) {
    found = processes_.emplace(job.pid(), Process{account_of(now, job), latest}).first;
    if (!latest.is_away) found->second.counters.at_home = 0;
  }
  Process& process = found->second;
  process.is_listed = true;
  count(process, job, latest);
  if (latest.is_away || status == JobStatus::kLeaving || (process.stay && process.stay->is_ordered))
    return;
  settle(process);
  if (process.account->program != Program(job.uid(), job.command()))
    process = {account_of(now, job), latest};
}

std::string StayAccounts::why_not(pid_t pid, double cost) const {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return {};
  const Account& account = *found->second.account;
  if (found->second.balance >= 0 && account.balance + account.pending >= kAllowance + cost)
    return {};
  if (found->second.balance < 0 || account.balance < 0) {
    const std::string debt = found->second.balance < 0
                                 ? debt_in_words("its", found->second.balance)
                                 : debt_in_words("its program's", account.balance);
    return account.obstacle.empty() ? debt : debt + "; the last one failed: " + account.obstacle;
  }
  const auto saved = savings_.find(account.program);
  const double missing = cost - kMostFreeTrial - (saved == savings_.end() ? 0 : saved->second);
  if (cost > kMostFreeTrial && missing > 0 && found->second.counters.at_home < kLongRun)
    return fmt::format(
        "copying its memory and files takes {:.1f} s of CPU time, which is risked when its program "
        "has used {:.0f} s more",
        cost, std::ceil(missing / kAllowedShare));
  const int trials = cost > kAllowance ? 1 : kTrials;
  return account.unproven < trials ? "" : "its siblings are being tried on other nodes first";
}

void StayAccounts::begin(pid_t pid, double cost) {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return;
  Process& process = found->second;
  settle(process);
  process.stay = Stay{.move = cost, .is_ordered = true};
  process.account->pending -= cost;
  ++process.account->unproven;
  savings_[process.account->program] -= cost;
}

// A node keeps the files, so they are a loss only if they have to be sent again.
void StayAccounts::arrived(pid_t pid, const local::Migrated& move) {
  Stay* const stay = ordered_stay(pid);
  if (stay == nullptr) return;
  Account& account = *processes_.at(pid).account;
  account.obstacle.clear();
  stay->is_ordered = false;
  stay->move = as_seconds(move.home_cpu_ns());
  if (account.supplied.insert(move.to()).second)
    stay->for_files = kPaidPerSecond * as_seconds(move.content_ns());
}

void StayAccounts::failed(pid_t pid, const Error& why) {
  Stay* const stay = ordered_stay(pid);
  if (stay == nullptr) return;
  stay->is_ordered = false;
  stay->move = 0;
  if (why.kind == ErrorKind::kRefused || why.kind == ErrorKind::kUnmovable)
    processes_.at(pid).account->obstacle = why.message();
}

std::string StayAccounts::why_losing(pid_t pid) const {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return {};
  const Stay stay = found->second.stay.value_or(Stay());
  if (!stay.is_losing()) return {};
  return fmt::format("it costs its home more than it saves: {:.2f} s of CPU time for {:.2f} s",
                     stay.paid_lately, stay.work_lately);
}

double StayAccounts::expected_round_trips(pid_t pid) const {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return 0;
  return found->second.account->round_trips / (found->second.account->work + kAllowance);
}

StayAccounts::Counters StayAccounts::Counters::of(TimePoint now, const local::Job& job) {
  std::uint64_t served = 0;
  for (const local::CallCount& call : job.calls()) served += call.served();
  return {as_seconds(job.cpu_home_ns()),
          as_seconds(job.cpu_away_ns()),
          as_seconds(job.deputy_cpu_ns()),
          static_cast<double>(served),
          job.moves(),
          job.where() != job.home(),
          now};
}

double StayAccounts::Stay::gain() const {
  return work - (is_ordered ? move : std::max(move, paid - excused));
}

bool StayAccounts::Stay::is_losing() const {
  return paid_lately - work_lately > kReturnCost + kReturnCostPerByte * bytes + excused;
}

std::shared_ptr<StayAccounts::Account> StayAccounts::account_of(TimePoint now,
                                                                const local::Job& job) {
  const Program program(job.uid(), job.command());
  std::shared_ptr<Account>& account = accounts_[{job.root_job(), program}];
  if (account) return account;
  account = std::make_shared<Account>(Account{program, kAllowance});
  if (const auto last = closings_.find(program); last != closings_.end()) {
    const double left =
        std::exp2(std::chrono::duration<double>(last->second.when - now) / kHalfLife);
    account->balance += left * (last->second.balance - kAllowance);
    account->obstacle = last->second.obstacle;
  }
  account->opening = account->balance;
  return account;
}

void StayAccounts::count(Process& process, const local::Job& job, const Counters& latest) {
  const Counters before = std::exchange(process.counters, latest);
  Account& account = *process.account;
  const bool was_served = before.is_away && latest.is_away;
  const double of_process = growth(before.at_home, latest.at_home);
  if (!was_served && of_process > 0) allow(process, kAllowedShare * of_process);
  if (account.lost_starting > 0 && latest.at_home + latest.away > account.started_after) {
    account.balance += std::exchange(account.lost_starting, 0);
    account.has_waived = true;
  }
  // Its user has moved it. One that has to stay there tells nothing of moves that are chosen.
  if (!process.stay && latest.is_away && !job.never_automatic()) process.stay = Stay();
  if (!process.stay) return;

  const auto speed = speeds_.find(job.where());
  const double away = growth(before.away, latest.away);
  const double work = away * (speed == speeds_.end() ? 1 : speed->second);
  const double paid =
      kPaidPerSecond * (growth(before.deputies, latest.deputies) + (was_served ? of_process : 0));
  const double round_trips = growth(before.round_trips, latest.round_trips);
  const double learned = round_trips * learning_share(job);
  Stay& stay = *process.stay;
  stay.work += work;
  stay.paid += paid;
  stay.excused += std::min(paid, learned * kLearnedLookup);
  if (latest.is_away || before.moves != latest.moves)
    stay.excused += std::min(std::exchange(stay.for_files, 0), growth(stay.move, stay.paid));
  account.round_trips += round_trips - learned;
  account.work += away;
  if (job.rss_bytes() > 0)  // it is unknown just after a move
    stay.bytes = static_cast<double>(job.rss_bytes());
  if (!was_served) return;
  const double idle =
      kIdleDeputy * std::chrono::duration<double>(latest.when - before.when).count();
  stay.paid -= idle;
  stay.paid_lately += paid - idle;
  stay.work_lately += work;
  if (stay.paid_lately <= stay.work_lately || before.moves != latest.moves)
    stay.paid_lately = stay.work_lately = 0;
}

// A batch of short jobs repays what they inherit together.
void StayAccounts::allow(Process& process, double loss) {
  process.balance += loss;
  process.account->balance += loss;
  process.account->work += loss;
  const auto last = closings_.find(process.account->program);
  if (last != closings_.end() && last->second.balance < 0) last->second.balance += loss;
}

// What it had lost at its end counts, whatever it has gained before: or it would leave again.
void StayAccounts::settle(Process& process) {
  if (!process.stay) return;
  const Stay stay = *process.stay;
  process.stay.reset();
  Account& account = *process.account;
  account.has_settled = true;
  account.balance = std::min(account.balance, kMostSaved) + stay.gain();
  process.balance = std::min(process.balance, kAllowance) + stay.gain();
  if (stay.is_losing())
    process.balance = std::min(process.balance, stay.work_lately - stay.paid_lately);
  const double used = process.counters.at_home + process.counters.away;
  if (account.has_waived || stay.work == 0 || stay.gain() >= 0 || used > kLongestStart) return;
  account.lost_starting -= stay.gain();
  account.started_after = std::max({account.started_after, used + kBeyondStart, kLongestStart / 2});
}

void StayAccounts::sum_up(TimePoint now) {
  for (auto& [key, account] : accounts_) account->pending = account->unproven = 0;
  for (auto& [pid, process] : processes_) {
    if (!process.stay) continue;
    process.account->pending += process.stay->gain();
    process.account->unproven += process.stay->gain() < 0 ? 1 : 0;
  }
  savings_.clear();
  for (const auto& [key, account] : accounts_)
    savings_[account->program] += account->balance - account->opening + account->pending;
  for (const auto& [key, account] : accounts_)
    if (std::exchange(account->has_settled, false))
      closings_[account->program] = {std::clamp(account->balance, -kMostInherited, kMostInherited),
                                     account->obstacle, now};
  while (closings_.size() > kMostPrograms)
    closings_.erase(
        std::ranges::min_element(closings_, {}, [](const auto& one) { return one.second.when; }));
}

StayAccounts::Stay* StayAccounts::ordered_stay(pid_t pid) {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return nullptr;
  std::optional<Stay>& stay = found->second.stay;
  return stay && stay->is_ordered ? &*stay : nullptr;
}

}  // namespace drover

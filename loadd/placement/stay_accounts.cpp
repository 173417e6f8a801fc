#include "loadd/placement/stay_accounts.h"

#include <algorithm>
#include <cmath>

#include "common/local/states.h"
#include "common/placement/seconds.h"
#include "loadd/placement/cost.h"
#include "loadd/placement/run_watch.h"

namespace drover {
namespace {

/// A deputy's heartbeats take less than this of a CPU. They are not to put a sleeper in debt.
constexpr double kIdleDeputy = 0.01;
/// For the way back. It also outweighs a snapshot, which is no reason to end a stay.
constexpr double kReturnCostPerByte = 10e-9;
/// A lookup by which home learns what to send ahead, and which is not made again.
constexpr double kLearnedLookup = 0.3e-3;

/// Counters begin anew when migrated does.
double growth(double before, double now) { return std::max(0.0, now - before); }

}  // namespace

void StayAccounts::update(TimePoint now, const local::JobList& list) {
  fade(now);
  for (auto& [pid, process] : processes_) process.is_listed = false;
  for (const local::Job& job : list.jobs()) update(now, job);
  for (auto& [key, account] : accounts_) account->pending = 0;
  for (auto& [pid, process] : processes_)
    if (process.is_listed && process.stay)
      process.account->pending += std::max(0.0, process.stay->net());
  for (auto& [pid, process] : processes_)
    if (!process.is_listed) settle(process);
  std::erase_if(processes_, [](const auto& entry) { return !entry.second.is_listed; });

  std::set<std::string_view> running;
  for (const local::Job& job : list.jobs()) running.insert(job.root_job());
  const bool has_room = accounts_.size() <= processes_.size() + ProgramRecords::kMostRecords;
  std::erase_if(accounts_, [&](const auto& entry) {
    return entry.second.use_count() == 1 && !(has_room && running.contains(entry.first.first));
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
    found =
        processes_.emplace(job.pid(), Process{ProgramOfProcess::of(job), account_of(job), latest})
            .first;
    if (!latest.is_away) found->second.counters.at_home = 0;
  }
  Process& process = found->second;
  process.is_listed = true;
  if (status == JobStatus::kHome && job.rss_bytes() > job.rss_file_bytes())
    process.of_base =
        std::min(1.0, static_cast<double>(job.inherited_bytes()) /
                          static_cast<double>(job.rss_bytes() - job.rss_file_bytes()));
  count(process, job, latest);
  if (latest.is_away || status == JobStatus::kLeaving || (process.stay && process.stay->is_ordered))
    return;
  settle(process);
  if (!process.program.is_run_by(job))
    process = {ProgramOfProcess::of(job), account_of(job), latest};
}

void StayAccounts::begin(pid_t pid) {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return;
  settle(found->second);
  found->second.stay =
      Stay{.is_ordered = true, .precedes_waiver = !found->second.account->has_waived};
}

void StayAccounts::arrived(pid_t pid, const local::Migrated& move) {
  Stay* const stay = ordered_stay(pid);
  if (stay == nullptr) return;
  Account& account = *processes_.at(pid).account;
  account.obstacle = {};
  stay->is_ordered = false;
  if (!account.supplied.insert(move.to()).second) return;
  const double for_siblings = (1 - kComparedPerSent) * processes_.at(pid).of_base;
  stay->without_files = kHomePerDeputy * seconds_of_ns(move.home_cpu_ns()) * (1 - for_siblings);
}

void StayAccounts::failed(pid_t pid, const Error& why) {
  Stay* const stay = ordered_stay(pid);
  if (stay == nullptr) return;
  stay->is_ordered = false;
  if (why.kind != ErrorKind::kRefused && why.kind != ErrorKind::kUnmovable) return;
  processes_.at(pid).account->obstacle = {Why::of(why).reason,
                                          why.message().substr(0, kMostBytesOfReason)};
}

void StayAccounts::complete(JobFigures& job) const {
  const auto found = processes_.find(job.pid);
  if (found == processes_.end()) return;
  const Process& process = found->second;
  if (const Stay stay = process.stay.value_or(Stay()); stay.is_losing())
    job.lost_lately = CpuSeconds(stay.lost_lately);
  const Account& account = *process.account;
  const double balance = std::min(process.balance, account.balance + account.pending);
  if (balance < 0)
    job.debt = {process.balance < 0, CpuSeconds(-balance / kRiskedShare), account.obstacle};
}

PerCpuSecond StayAccounts::expected_round_trips(pid_t pid) const {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return {};
  return PerCpuSecond(found->second.account->round_trips /
                      (found->second.account->work + kAllowance));
}

StayAccounts::Counters StayAccounts::Counters::of(TimePoint now, const local::Job& job) {
  std::uint64_t served = 0;
  for (const local::CallCount& call : job.calls()) served += call.served();
  return {seconds_of_ns(job.cpu_home_ns()),
          seconds_of_ns(job.cpu_away_ns()),
          seconds_of_ns(job.deputy_cpu_ns()),
          static_cast<double>(served),
          job.moves(),
          job.where() != job.home(),
          now};
}

std::shared_ptr<StayAccounts::Account> StayAccounts::account_of(const local::Job& job) {
  const std::uint64_t program = ProgramOfProcess::of(job).key();
  std::shared_ptr<Account>& account = accounts_[{job.root_job(), program}];
  if (account) return account;
  account = std::make_shared<Account>(Account{program});
  if (const auto* record = records_.find(program); record && record->process().debt() > 0) {
    account->balance = -record->process().debt();
    const std::string &words = record->process().obstacle(),
                      &code = record->process().obstacle_code();
    if (!words.empty())
      account->obstacle = {code.empty() ? Reason::kMoveFailed : reason_named(code), words};
  }
  return account;
}

void StayAccounts::count(Process& process, const local::Job& job, const Counters& latest) {
  const Counters before = std::exchange(process.counters, latest);
  Account& account = *process.account;
  const bool was_served = before.is_away && latest.is_away;
  const double of_process = growth(before.at_home, latest.at_home);
  if (!was_served && of_process > 0) credit(process, kRiskedShare * of_process);
  if (account.lost_starting > 0 && latest.at_home + latest.away > account.started_after) {
    account.balance += std::exchange(account.lost_starting, 0);
    account.has_waived = true;
  }
  if (!process.stay && latest.at_home + latest.away > kLongestStart &&
      std::exchange(process.has_lost_starting, false))
    process.balance = std::max(process.balance, 0.0);
  // Its user has moved it. One that has to stay there tells nothing of moves that are chosen.
  if (!process.stay && latest.is_away && !job.never_automatic()) process.stay = Stay();
  if (!process.stay) return;

  const auto speed = speeds_.find(job.where());
  const double away = growth(before.away, latest.away);
  const double work = away * (speed == speeds_.end() ? 1 : speed->second);
  const double round_trips = growth(before.round_trips, latest.round_trips);
  const double learned = round_trips * learning_share(job);
  const double used = growth(before.deputies, latest.deputies) + (was_served ? of_process : 0);
  const double idle = was_served ? kIdleDeputy * seconds_of(latest.when - before.when) : 0;
  const double paid = growth(learned * kLearnedLookup, kHomePerDeputy * used) - idle;
  account.round_trips += round_trips - learned;
  account.work += away;
  Stay& stay = *process.stay;
  stay.gain += work - (stay.has_arrived ? paid : 0);
  if (!stay.has_arrived) stay.leaving += paid;
  stay.has_arrived = stay.has_arrived || latest.is_away;
  if (job.rss_bytes() > 0)  // it is unknown just after a move
    stay.way_back = Stay().way_back + kReturnCostPerByte * static_cast<double>(job.rss_bytes());
  if (was_served)
    stay.lost_lately = before.moves == latest.moves ? growth(work, stay.lost_lately + paid) : 0;
}

// A batch of short jobs repays what they inherit together.
void StayAccounts::credit(Process& process, double amount) {
  Account& account = *process.account;
  process.balance += amount;
  account.balance += amount;
  account.work += amount;
  const local::ProgramRecord* const record = records_.find(account.program);
  if (const double debt = record != nullptr ? record->process().debt() : 0; debt > 0)
    records_.change(account.program).mutable_process()->set_debt(growth(amount, debt));
}

// What it had lost at its end counts, whatever it has gained before: or it would leave again.
void StayAccounts::settle(Process& process) {
  if (!process.stay) return;
  const Stay stay = *process.stay;
  process.stay.reset();
  Account& account = *process.account;
  account.balance += stay.net();
  process.balance = std::min(process.balance, kAllowance) + stay.net();
  if (stay.is_losing()) process.balance = std::min(process.balance, -stay.lost_lately);
  local::ProgramRecord::AsProcess& record = *records_.change(account.program).mutable_process();
  record.set_debt(std::clamp(-account.balance - account.pending, 0.0, 1.0));
  const Why obstacle = record.debt() > 0 ? account.obstacle : Why();
  record.set_obstacle(obstacle.words);
  record.set_obstacle_code(obstacle.code());

  const double used = process.counters.at_home + process.counters.away;
  process.has_lost_starting = stay.has_arrived && process.balance < 0 && used <= kLongestStart;
  if (account.has_waived && !stay.precedes_waiver) return;
  if (!stay.has_arrived || stay.net() >= 0 || used > kLongestStart) return;
  account.lost_starting -= stay.net();
  account.started_after =
      std::max({account.started_after, used + kLongestStart / 4, kLongestStart / 2});
}

// A debt that has fallen below the allowance is forgotten.
void StayAccounts::fade(TimePoint now) {
  const std::chrono::duration<double> passed = now - faded_.value_or(now);
  if (faded_ && passed < std::chrono::minutes(1)) return;
  faded_ = now;
  for (const auto& [key, record] : records_.all()) {
    const double debt = record.process().debt() * std::exp2(-passed / kHalfLife);
    if (debt > 0) records_.change(key).mutable_process()->set_debt(debt < kAllowance ? 0 : debt);
  }
}

StayAccounts::Stay* StayAccounts::ordered_stay(pid_t pid) {
  const auto found = processes_.find(pid);
  if (found == processes_.end()) return nullptr;
  std::optional<Stay>& stay = found->second.stay;
  return stay && stay->is_ordered ? &*stay : nullptr;
}

}  // namespace drover

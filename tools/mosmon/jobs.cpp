#include "tools/mosmon/jobs.h"

#include <algorithm>
#include <array>

#include "common/foreign_words.h"
#include "common/local/states.h"
#include "common/reason.h"
#include "migrate/move_reason.h"
#include "tools/table.h"

namespace drover::mosmon {
namespace {

constexpr std::array<std::string_view, kJobSorts> kJobSortNames = {"CPU time", "since", "where",
                                                                   "user", "pid"};

/// More than any screen is wide.
constexpr std::size_t kMostCommandBytes = 2000;

char small(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

/// The move that has brought the job to where it is, if it is known.
const local::Move* last_move(const local::Job& job, const std::deque<local::Move>& moves) {
  const auto found = std::find_if(moves.rbegin(), moves.rend(), [&](const local::Move& move) {
    return move.pid() == job.pid() && move.error().empty();
  });
  return found != moves.rend() && found->to() == job.where() ? &*found : nullptr;
}

std::string why_there(const local::Job& job, const local::Move* came) {
  std::string words = "moved long ago";
  if (!job.waits_code().empty())
    words = Why(reason_named(job.waits_code())).words;
  else if (job_status_named(job.state()) == JobStatus::kTask)
    words = "runs as a task";
  else if (job_status_named(job.state()) != JobStatus::kHome &&
           job_status_named(job.state()) != JobStatus::kAway)
    words = "is " + plain_words(job.state());
  else if (job.moves() == 0 && !job.discarded_why().empty())
    words = "task discarded: " + plain_words(job.discarded_why());
  else if (job.moves() == 0)
    words = "started here";
  else if (came != nullptr)
    words = MoveReason::from_wire(came->reason()).cause() == MoveCause::kAsked
                ? "user request"
                : plain_words(came->reason());
  return job.never_automatic() ? "locked; " + words : words;
}

bool comes_before(const JobRow& a, const JobRow& b, JobSort by) {
  switch (by) {
    case JobSort::kCpu:
      return cpu_time(a.job) > cpu_time(b.job);
    case JobSort::kSince:
      return a.since > b.since;
    case JobSort::kWhere:
      return a.job.where() < b.job.where();
    case JobSort::kUser:
      return a.user < b.user;
    case JobSort::kPid:
      break;
  }
  return a.job.pid() < b.job.pid();
}

}  // namespace

std::string_view sort_name(JobSort by) { return kJobSortNames.at(static_cast<std::size_t>(by)); }

std::chrono::nanoseconds cpu_time(const local::Job& job) {
  return std::chrono::nanoseconds(job.cpu_home_ns() + job.cpu_away_ns());
}

std::vector<JobRow> job_rows(const std::vector<ToldJob>& jobs,
                             const std::deque<local::Move>& moves) {
  std::vector<JobRow> rows;
  for (const ToldJob& told : jobs) {
    const local::Job& job = told.job;
    const local::Move* came = last_move(job, moves);
    const WallTime since =
        came == nullptr ? told.started : WallTime(std::chrono::milliseconds(came->when_ms()));
    rows.push_back(
        {job,
         printable(user_name(job.uid())),
         since,
         why_there(job, came),
         {job.pid(), told.start_ticks},
         printable(plain_words(command_line(told.arguments, job.command()), kMostCommandBytes))});
  }
  return rows;
}

bool has_words(std::string_view text, std::string_view filter) {
  const auto same = [](char a, char b) { return small(a) == small(b); };
  return std::search(text.begin(), text.end(), filter.begin(), filter.end(), same) != text.end() ||
         filter.empty();
}

std::vector<const JobRow*> sorted(const std::vector<JobRow>& jobs, JobSort by, bool reversed,
                                  std::string_view filter) {
  std::vector<const JobRow*> rows;
  for (const JobRow& row : jobs)
    if (has_words(std::to_string(row.job.pid()), filter) || has_words(row.user, filter) ||
        has_words(row.job.where(), filter) || has_words(row.job.command(), filter) ||
        has_words(row.command, filter))
      rows.push_back(&row);
  std::stable_sort(rows.begin(), rows.end(),
                   [&](const JobRow* a, const JobRow* b) { return comes_before(*a, *b, by); });
  if (reversed) std::reverse(rows.begin(), rows.end());
  return rows;
}

}  // namespace drover::mosmon

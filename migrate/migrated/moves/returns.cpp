#include "migrate/migrated/moves/returns.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/foreign_words.h"
#include "common/log.h"
#include "migrate/migrated/jobs/automatic_moves.h"
#include "migrate/migrated/moves/move_messages.h"

namespace drover {
namespace {

constexpr char kGoesBack[] = "back to its node by mosrun -l -r";

bool is_bound_to_node(const Job& job) {
  return job.options.never_automatic && !job.options.run_on.empty();
}

}  // namespace

std::string Returns::going_back(const Job& job) const {
  const auto found = returns_.find(job.id);
  if (!job.goes_back || job.state != JobState::kHome || found == returns_.end()) return "";
  const std::chrono::duration<double> left = found->second.due - EventLoop::Clock::now();
  return fmt::format("returns to {} in {:.0f} s: {}", job.options.run_on,
                     std::max(left.count(), 0.0), found->second.why_home);
}

void Returns::forced_home(const JobPtr& job, const std::string& from, const std::string& reason,
                          EventLoop::Clock::duration away_for) {
  // On another node it was by its user's order.
  if (!is_bound_to_node(*job) || from != job->options.run_on) return;
  if (away_for >= kSettled) returns_[job->id].pause = {};
  job->goes_back = true;
  jobs_.changed(*job);
  const std::string why = "it was forced home by " + plain_words(reason);
  go_back_later(job, why);
  if (returns_[job->id].pause >= kSettled)
    say_why_home(
        *job, fmt::format("cannot stay on {}: {}, repeatedly; running at home for longer each time",
                          from, why));
}

std::vector<std::string> Returns::unfit_nodes(const Job& job, const std::string& command) const {
  return context_.cpus.unfit_nodes({job.uid, command, number_of(job.options.cpu_level)},
                                   EventLoop::Clock::now());
}

void Returns::lacked_instruction(const Job& job, const std::string& node) {
  const auto process = read_process(job.pid);
  const std::string& command = process ? process->command : job.command;
  context_.cpus.note_fault({job.uid, command, number_of(job.options.cpu_level)}, node,
                           EventLoop::Clock::now());
  sent_home(job, node, "its CPU lacks an instruction that the program uses");
}

void Returns::sent_home(const Job& job, const std::string& from, const std::string& why) {
  if (is_bound_to_node(job) && from == job.options.run_on)
    say_why_home(job, fmt::format("cannot stay on {}: {}; running at home", from, why));
}

void Returns::go_back_later(const JobPtr& job, const std::string& why_home) {
  Return& back = returns_[job->id];
  back.pause = std::clamp(2 * back.pause, kFirstPause, kLongestPause);
  back.why_home = why_home;
  back.due = EventLoop::Clock::now() + back.pause;
  back.timer = context_.loop.after(back.pause, [this, job] { go_back(job); });
}

void Returns::go_back(const JobPtr& job) {
  if (!job->goes_back) return;
  if (!is_bound_to_node(*job) || !is_alive(*job)) return jobs_.stop_going_back(*job);
  if (job->state != JobState::kHome || moves_.has_deputy(job->id)) {
    returns_[job->id].timer = context_.loop.after(kFirstPause, [this, job] { go_back(job); });
    return;
  }
  const std::string node = job->options.run_on;
  const auto say_why_not = [this, job, node](const Error& why) {
    say_why_home(*job, fmt::format("cannot return to {}: {}; running at home", node,
                                   plain_words(why.message())));
  };
  const Status may =
      check_automatic_move(job->options, context_.policy, node, context_.settings.node);
  if (!may) {
    job->note_refusal(node, may.error());
    say_why_not(may.error());
    return jobs_.stop_going_back(*job);
  }
  const MoveReason reason = MoveReason::automatic(kGoesBack);
  moves_.migrate(job, node, reason, [this, job, say_why_not](const Result<local::Migrated>& moved) {
    if (moved || !job->goes_back || !is_alive(*job)) return;
    go_back_later(job, "the last attempt failed: " + moved.error().message());
    // What speaks against it for a moment, such as a child that has not executed yet, is no news.
    if (returns_[job->id].pause >= 8 * kFirstPause) say_why_not(moved.error());
  });
}

void Returns::say_why_home(const Job& job, const std::string& words) {
  if (std::exchange(returns_[job.id].said, true)) return;
  log_info("job {}: {}", job.pid, words);
  if (const auto voice = JobStderr::of(job, Notice::kGoesOn))
    voice->say(fmt::format("mosrun: {}: {}", job.pid, words));
}

}  // namespace drover

#include "tools/mosrun/tally.h"

#include <fmt/format.h>
#include <sys/wait.h>

#include <algorithm>
#include <cstring>

#include "common/foreign_words.h"

namespace drover::mosrun {
namespace {

constexpr std::size_t kMostWordsOfCommand = 200;

std::string how_it_ended(const Outcome& outcome) {
  const int status = outcome.wait_status;
  if (outcome.kind == Outcome::Kind::kLost) return plain_words(outcome.lost_on) + ": ";
  if (outcome.kind != Outcome::Kind::kFinished) return {};
  return WIFSIGNALED(status)
             ? fmt::format("signal {} ({}): ", WTERMSIG(status), ::strsignal(WTERMSIG(status)))
             : fmt::format("exit status {}: ", WEXITSTATUS(status));
}

const char* heading_of(Outcome::Kind kind) {
  switch (kind) {
    case Outcome::Kind::kFinished:
      return "failed";
    case Outcome::Kind::kTimedOut:
      return "timed out";
    case Outcome::Kind::kCancelled:
      return "canceled";
    case Outcome::Kind::kLost:
      return "lost with a node";
    case Outcome::Kind::kInterrupted:
      return "interrupted";
    case Outcome::Kind::kNotStarted:
      break;
  }
  return "not started";
}

std::string clock_time(std::chrono::seconds time) {
  const auto all = time.count();
  return fmt::format("{}:{:02}:{:02}", all / 3600, all / 60 % 60, all % 60);
}

}  // namespace

void Tally::add(const Outcome& outcome) {
  ++ended_;
  if (outcome.succeeded()) {
    ++succeeded_;
    return;
  }
  Group& group = groups_[outcome.kind];
  if (++group.count <= kMostListed)
    group.listed[outcome.command.line] =
        how_it_ended(outcome) + plain_words(outcome.command.text, kMostWordsOfCommand);
}

std::string Tally::progress(std::size_t running, std::chrono::seconds elapsed) const {
  std::string text = fmt::format("mosrun: {}{} done, {} running", ended_,
                                 total_ ? fmt::format(" of {}", *total_) : "", running);
  if (!all_succeeded()) text += fmt::format(", {} failed", ended_ - succeeded_);
  text += ", " + clock_time(elapsed);
  if (const auto left = time_left(elapsed)) text += ", about " + clock_time(*left) + " left";
  return text;
}

local::Sweep Tally::state(std::size_t running, std::chrono::seconds elapsed) const {
  local::Sweep sweep;
  if (total_) sweep.set_waiting(*total_ - ended_ - running);
  sweep.set_running(running);
  sweep.set_succeeded(succeeded_);
  sweep.set_failed(ended_ - succeeded_);
  if (const auto left = time_left(elapsed)) sweep.set_seconds_left(left->count());
  return sweep;
}

// Canceled commands say nothing of the pace.
std::optional<std::chrono::seconds> Tally::time_left(std::chrono::seconds elapsed) const {
  const auto canceled = groups_.find(Outcome::Kind::kCancelled);
  const std::size_t ran = ended_ - (canceled != groups_.end() ? canceled->second.count : 0);
  if (!total_ || ran == 0 || ended_ >= *total_) return std::nullopt;
  return elapsed * static_cast<long>(*total_ - ended_) / static_cast<long>(ran);
}

std::string Tally::summary(std::optional<std::size_t> unread_from) const {
  const std::size_t all = std::max(total_.value_or(0), ended_);
  auto groups = groups_;
  std::string rest;
  if (unread_from && !total_) {
    rest = fmt::format("mosrun: nothing was started from line {} on\n", *unread_from);
  } else if (unread_from && all > ended_) {
    groups[Outcome::Kind::kNotStarted].count += all - ended_;
    rest = fmt::format("  all from line {} on\n", *unread_from);
  }
  std::string text;
  for (const auto& [kind, group] : groups) {
    text += fmt::format("mosrun: {} of {} commands {}:\n", group.count, all, heading_of(kind));
    for (const auto& [line, words] : group.listed)
      text += fmt::format("  line {}: {}\n", line, words);
    if (kind != Outcome::Kind::kNotStarted && group.count > group.listed.size())
      text += fmt::format("  and {} more\n", group.count - group.listed.size());
  }
  return text + rest;
}

}  // namespace drover::mosrun

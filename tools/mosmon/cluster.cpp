#include "tools/mosmon/cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>

#include "common/foreign_words.h"
#include "common/local/states.h"
#include "tools/node_json.h"

namespace drover::mosmon {
namespace {

constexpr std::array<std::string_view, kSortKeys> kSortNames = {"name", "load", "memory", "guests",
                                                                "speed"};
constexpr std::size_t kMostWords = 200;

bool is_digit(char c) { return c >= '0' && c <= '9'; }

/// The number that begins at `at`, without zeros in front; moves `at` behind it.
std::string_view take_number(std::string_view text, std::size_t& at) {
  while (at < text.size() && text[at] == '0') ++at;
  const std::size_t start = at;
  while (at < text.size() && is_digit(text[at])) ++at;
  return text.substr(start, at - start);
}

/// Whether a comes before b where numbers in names count as numbers.
bool name_before(std::string_view a, std::string_view b) {
  std::size_t i = 0;
  std::size_t j = 0;
  while (i < a.size() && j < b.size()) {
    if (is_digit(a[i]) && is_digit(b[j])) {
      const std::string_view x = take_number(a, i);
      const std::string_view y = take_number(b, j);
      if (x.size() != y.size()) return x.size() < y.size();
      if (x != y) return x < y;
    } else if (a[i] != b[j]) {
      return a[i] < b[j];
    } else {
      ++i;
      ++j;
    }
  }
  if (a.size() - i != b.size() - j) return a.size() - i < b.size() - j;
  return a < b;  // n1 and n01
}

double sort_figure(const local::Node& node, SortBy by) {
  if (!is_up(node)) return -1;
  switch (by) {
    case SortBy::kName:
      return 0;
    case SortBy::kLoad:
      return load_by_speed(node);
    case SortBy::kMemory:
      return memory_used(node);
    case SortBy::kGuests:
      return node.guests();
    case SortBy::kSpeed:
      return sane(node.speed());
  }
  return 0;
}

std::string megabytes(std::uint64_t bytes) {
  return fmt::format("{:.{}f} MB", bytes / 1e6, bytes < 10'000'000 ? 1 : 0);
}

std::string tell(const local::Move& move) {
  const std::string who = fmt::format("{}[{}]", plain_words(move.command(), 32), move.pid());
  const std::string from = plain_words(move.from(), kMostWords);
  const std::string to = plain_words(move.to(), kMostWords);
  const std::string reason =
      move.reason().empty() ? "" : " (" + plain_words(move.reason(), kMostWords) + ")";
  if (!move.error().empty())
    return fmt::format("{} stays on {}, move to {}{} failed: {}", who, from, to, reason,
                       plain_words(move.error(), kMostWords));
  return fmt::format("{} {} -> {}{}: {}, frozen {:.0f} ms", who, from, to, reason,
                     megabytes(move.bytes()), move.freeze_ns() / 1e6);
}

}  // namespace

std::string_view sort_name(SortBy by) { return kSortNames.at(static_cast<std::size_t>(by)); }

std::optional<SortBy> sort_by_name(std::string_view name) {
  const auto* found = std::find(kSortNames.begin(), kSortNames.end(), name);
  if (found == kSortNames.end()) return std::nullopt;
  return static_cast<SortBy>(found - kSortNames.begin());
}

bool is_up(const local::Node& node) {
  return node_health_named(node.state()) == NodeHealth::kAlive ||
         node_health_named(node.state()) == NodeHealth::kSuspect;
}

double load_by_speed(const local::Node& node) {
  const double power = sane(node.cpus()) * sane(node.speed());
  return power > 0 ? sane(sane(node.load()) / power) : 0;
}

double memory_used(const local::Node& node) {
  if (node.total_bytes() == 0 || node.free_bytes() >= node.total_bytes()) return 0;
  return 1 - static_cast<double>(node.free_bytes()) / static_cast<double>(node.total_bytes());
}

void Cluster::take(const Report& report) {
  asked_ = report.when;
  if (report.nodes) {
    const bool first = told_ == WallTime{};
    if (!trouble_.empty()) note(report.when, "loadd is responding again");
    trouble_.clear();
    std::vector<NodeRow> before;
    before.swap(nodes_);
    for (const local::Node& node : report.nodes->nodes()) {
      nodes_.push_back({node});
      if (node.self()) self_ = node.node();
    }
    load_source_ = report.nodes->load_source();
    told_ = report.when;
    if (!first) compare(before, report.when);
  } else {
    trouble_ = report.loadd_trouble;
  }
  for (const local::Move& move : report.moves) {
    note(WallTime(std::chrono::milliseconds(move.when_ms())), tell(move), !move.error().empty());
    moves_.push_back(move);
    if (moves_.size() > kMostMoves) moves_.pop_front();
  }
  take_vms(report.vms);
  if (report.jobs) jobs_ = job_rows(*report.jobs, moves_);
  jobs_told_ |= report.jobs.has_value();
  if (report.migrated_trouble != migrated_trouble_) {
    migrated_trouble_ = report.migrated_trouble;
    if (migrated_trouble_.empty())
      note(report.when, "the move history is available again");
    else
      note(report.when, "the move history is unavailable: " + plain_words(migrated_trouble_), true);
  }
}

std::vector<const NodeRow*> Cluster::sorted(SortBy by, bool reversed, bool with_dead,
                                            std::string_view filter) const {
  std::vector<const NodeRow*> rows;
  for (const NodeRow& row : nodes_)
    if ((with_dead || is_up(row.node)) && has_words(row.node.node(), filter)) rows.push_back(&row);
  std::sort(rows.begin(), rows.end(), [&](const NodeRow* a, const NodeRow* b) {
    const double x = sort_figure(a->node, by);
    const double y = sort_figure(b->node, by);
    if (by != SortBy::kName && x != y) return x > y;
    return name_before(a->node.node(), b->node.node());
  });
  if (reversed) std::reverse(rows.begin(), rows.end());
  return rows;
}

/// Notes who has come, gone and changed, and marks what has changed.
void Cluster::compare(const std::vector<NodeRow>& before, WallTime when) {
  std::map<std::string_view, const local::Node*> old;
  for (const NodeRow& row : before) old[row.node.node()] = &row.node;
  for (NodeRow& row : nodes_) {
    const local::Node& now = row.node;
    const std::string name = plain_words(now.node());
    const auto found = old.find(now.node());
    if (found == old.end()) {
      note(when, name + " joined the cluster");
      continue;
    }
    const local::Node& was = *found->second;
    old.erase(found);
    row.guests_changed = now.guests() != was.guests();
    row.away_changed = now.jobs_away() != was.jobs_away();
    if (now.state() == was.state()) continue;
    if (node_health_named(now.state()) == NodeHealth::kAlive)
      note(when,
           name + (node_health_named(was.state()) == NodeHealth::kUnknown ? " is up"
                                                                          : " is reachable again"));
    else if (node_health_named(now.state()) == NodeHealth::kSuspect)
      note(when, name + " is not responding", true);
    else
      note(when, name + " is " + plain_words(now.state()), true);
  }
  for (const auto& [name, node] : old) note(when, plain_words(name) + " left the cluster", true);
}

void Cluster::take_vms(const Result<local::VmStatus>& vms) {
  vms_ = vms;
  if (!vms || vms->moves().empty()) return;
  const std::uint64_t noted = std::exchange(last_vm_move_, vms->moves().rbegin()->id());
  for (const local::VmMove& move : vms->moves()) {
    if (move.id() <= noted) continue;
    const bool has_failed = !move.error().empty();
    const WallTime when{std::chrono::milliseconds(move.when_ms())};
    const std::string text =
        fmt::format("VM {} {} -> {}{}: {}", move.name(), move.from(), move.to(),
                    has_failed ? " failed" : "", has_failed ? move.error() : move.reason());
    const auto later =
        std::ranges::find_if(events_, [&](const Event& one) { return one.when > when; });
    events_.insert(later, {when, plain_words(text), has_failed});
    if (events_.size() > kMostEvents) events_.pop_front();
  }
}

void Cluster::note(WallTime when, std::string text, bool bad) {
  events_.push_back({when, std::move(text), bad});
  if (events_.size() > kMostEvents) events_.pop_front();
}

}  // namespace drover::mosmon

// What mosmon knows: the nodes as loadd has last told them, and what has happened since it looks.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "common/local/local.pb.h"
#include "common/local/vms.pb.h"
#include "common/result.h"
#include "tools/mosmon/jobs.h"

namespace drover::mosmon {

/// What the two daemons of this node have answered at one moment.
struct Report {
  WallTime when;
  std::optional<local::NodeList> nodes;      ///< none if loadd did not answer
  std::string loadd_trouble;                 ///< why it did not
  std::vector<local::Move> moves;            ///< that are new since the last report, oldest first
  std::optional<std::vector<ToldJob>> jobs;  ///< of this node, if they were asked for
  std::string migrated_trouble;              ///< why what migrated knows is not, or empty
  Result<local::VmStatus> vms = Error();     ///< as vmbalanced has published them
};

/// Something that a line tells of.
struct Event {
  WallTime when;
  std::string text;  ///< plain_words()
  bool bad = false;
};

enum class SortBy : std::uint8_t { kName, kLoad, kMemory, kGuests, kSpeed };
inline constexpr int kSortKeys = 5;
/// As --sort has it and the screen shows it.
std::string_view sort_name(SortBy by);
std::optional<SortBy> sort_by_name(std::string_view name);

struct NodeRow {
  local::Node node;
  bool guests_changed = false;  ///< since the report before
  bool away_changed = false;
};

/// Whether the node's figures say something of the present.
bool is_up(const local::Node& node);
/// Threads per CPU of the reference machine's speed: equal on all nodes of a balanced cluster.
double load_by_speed(const local::Node& node);
/// The share of the memory that is in use, 0 to 1.
double memory_used(const local::Node& node);

class Cluster {
 public:
  /// Takes a report in. While loadd is silent, the nodes are those of the last one that it gave.
  void take(const Report& report);

  const std::vector<NodeRow>& nodes() const { return nodes_; }
  /// The nodes in that order: names as people count (n2 before n10), of figures the highest first.
  /// Only those with the filter's words in their names.
  std::vector<const NodeRow*> sorted(SortBy by, bool reversed, bool with_dead,
                                     std::string_view filter = {}) const;
  /// The jobs as they were last told.
  const std::vector<JobRow>& jobs() const { return jobs_; }
  bool jobs_told() const { return jobs_told_; }
  const Result<local::VmStatus>& vms() const { return vms_; }
  /// Newest last.
  const std::deque<Event>& events() const { return events_; }
  /// This node's name, or empty.
  const std::string& self() const { return self_; }
  const std::string& load_source() const { return load_source_; }
  /// Empty, or why there is nothing new of the nodes.
  const std::string& trouble() const { return trouble_; }
  /// Empty, or why there is nothing new of jobs and moves.
  const std::string& migrated_trouble() const { return migrated_trouble_; }
  /// When the nodes were last told, and when loadd was last asked.
  WallTime told() const { return told_; }
  WallTime asked() const { return asked_; }

  static constexpr std::size_t kMostEvents = 200;
  /// Moves that are remembered to say why a job is where it is.
  static constexpr std::size_t kMostMoves = 1000;

 private:
  void compare(const std::vector<NodeRow>& before, WallTime when);
  void take_vms(const Result<local::VmStatus>& vms);
  void note(WallTime when, std::string text, bool bad = false);

  std::vector<NodeRow> nodes_;
  std::deque<Event> events_;
  std::deque<local::Move> moves_;
  std::vector<JobRow> jobs_;
  bool jobs_told_ = false;
  Result<local::VmStatus> vms_ = Error();
  std::uint64_t last_vm_move_ = 0;
  std::string self_;
  std::string load_source_;
  std::string trouble_;
  std::string migrated_trouble_;
  WallTime told_;
  WallTime asked_;
};

}  // namespace drover::mosmon

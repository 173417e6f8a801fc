// The cells of docs/internals/fault-matrix.md that a deputy's states decide, with the real deputy
// and a real process. Each runs in a process of its own: faults, signals and children are a whole
// program's.
#include <gtest/gtest.h>

#include <set>

#include "tests/unit/migrate/deputy/scripted_cluster.h"
#include "tests/unit/migrate/fault_trial.h"

namespace drover::fault_matrix_test {

using namespace fault_trial;

/// The others are decided by the kernel, migrated, the sender of an image, or between supervisors.
bool is_decided_by_states(const Cell& cell) {
  static const std::set<std::string> kScripted = {
      "guest.image.loaded",  "guest.image.ready-sent", "guest.image.committed",
      "guest.image.running", "guest.leave.prepared",   "guest.leave.asked",
      "guest.leave.frozen",  "guest.leave.image-sent"};
  const bool cuts = cell.action == "cut";
  if (cuts && cell.step == "deputy.outbound.connected") return false;
  if (cuts && cell.move == "hop" && cell.step.starts_with("guest.leave.")) return false;
  return cell.step.starts_with("deputy.") ? cell.action != "kill" : kScripted.contains(cell.step);
}

/// This deputy has no spool.
std::vector<Cell> unprotected_cells() {
  std::vector<Cell> cells = documented_cells(is_decided_by_states);
  for (Cell& cell : cells)
    if (const auto at = cell.outcomes.find("recovered"); at != std::string::npos)
      cell.outcomes.replace(at, 9, "lost");
  return cells;
}

class Trial : FaultTrial {
 public:
  explicit Trial(Cell cell) : FaultTrial(std::move(cell)) {
    if (cell_.action == "fail") setenv("DROVER_FAULT", (cell_.step + ":fail").c_str(), 1);
    follow_log("deputy", [this](std::string_view line) { on_log_line(line); });
    start_deputy(cluster_);
  }

  std::string outcome() {
    armed_ = cell_.move == "out";
    move_out();
    if (!armed_.exchange(true)) {
      require(last_move_.ok(), "it leaves");
      cell_.move == "home" ? recall() : hop();
    }
    // Long enough for a loss to be noticed.
    const auto settled_at = cluster_.now() + 2 * kLease;
    run_until([&] { return cluster_.now() > settled_at && !body_lost_; });
    require(hit_, "the step is reached");
    require(!cluster_.had_two_bodies(), "one body runs at a time");
    if (ended_) return how_it_ended();
    const bool moved = last_move_.ok();
    if (body_lost_ || cell_.move == (moved ? "home" : "out")) {
      require(is_done() && job_echoes(), "it runs at home");
    } else {
      const bool hopped = moved && cell_.move != "out";
      require(cluster_.settled([&](auto& a, auto& b) { return (hopped ? b : a).body_runs(); }),
              "it runs where the deputy has said");
    }
    return body_lost_ ? "goes on" : moved ? "moved" : "stays";
  }

 private:
  void connect(std::uint64_t epoch, OwnedFd socket) override {
    auto home =
        SecureChannel::open(std::move(socket), ChannelRole::kAcceptor, {}, kHandshakePatience);
    require(home.ok(), "the deputy connects");
    home->send_without_waiting();
    cluster_.settled([&](auto& a, auto& b) { (epoch == 1 ? a : b).serve(*std::move(home)); });
  }

  void tend_nodes() override {
    cluster_.settled([](auto&, auto&) {});
  }

  bool on_supervisor_step(ScriptedSupervisor& supervisor, std::string_view step) {
    if (!armed_ || step != cell_.step) return true;
    hit_ = true;
    if (cell_.action == "kill") supervisor.die();
    if (cell_.action == "cut") supervisor.cut();
    return cell_.action == "cut";
  }

  void on_log_line(std::string_view line) {
    cluster_.settled([&](auto& a, auto& b) {
      if (line.ends_with("-> home\n")) require(!a.body_runs() && !b.body_runs(), "P runs alone");
      if (!line.ends_with("step " + cell_.step + "\n")) return;
      hit_ = true;
      if (cell_.action == "cut") (cell_.move == "hop" ? b : a).cut();
    });
  }

  ScriptedCluster cluster_{[this](auto& one, auto step) { return on_supervisor_step(one, step); }};
  std::atomic<bool> armed_ = false;
  std::atomic<bool> hit_ = false;
};

class FaultMatrix : public testing::TestWithParam<Cell> {};

TEST_P(FaultMatrix, EndsAsDocumented) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");  // a new program, which has not logged yet
  EXPECT_EXIT(conclude(Trial(GetParam()).outcome()), testing::ExitedWithCode(0),
              "outcome: (" + GetParam().outcomes + ")\n");
}

INSTANTIATE_TEST_SUITE_P(Deputy, FaultMatrix, testing::ValuesIn(unprotected_cells()));

}  // namespace drover::fault_matrix_test

// A home and its balancer, among nodes that do as they are told.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "loadd/placement/balancer.h"

namespace drover {

using std::chrono::milliseconds;
using std::chrono::seconds;

inline constexpr std::uint64_t kMb = 1'000'000;

/// Node n1 with its jobs, and what it knows of the others. Loads follow from the jobs and `owner`.
class BalancerTest : public ::testing::Test {
 protected:
  BalancerTest() {
    for (const char* name : {"n1", "n2", "n3", "n4"}) node(name);
  }

  KnownNode& node(const std::string& name) {
    for (KnownNode& known : nodes_)
      if (known.vector.node == name) return known;
    KnownNode known;
    known.vector.node = name;
    known.vector.load.cpus = 1;
    known.vector.load.free_bytes = 15000 * kMb;
    known.vector.load.total_bytes = 16000 * kMb;
    known.zone = "lab";
    known.health = NodeHealth::kAlive;
    return nodes_.emplace_back(known);
  }

  /// One that has computed for a minute.
  JobFigures& job(const std::string& where) {
    JobFigures job;
    job.pid = next_pid_++;
    job.uid = 1000;
    job.where = where;
    job.lived = CpuSeconds(60);
    job.memory = 20 * kMb;
    return jobs_.emplace_back(job);
  }
  void jobs(const std::string& where, int count) {
    for (int i = 0; i < count; ++i) job(where);
  }

  double on(const std::string& name, bool home) const {
    double threads = 0;
    for (const JobFigures& job : jobs_)
      if (job.where == name && (job.where == "n1") == home) threads += wants(job.pid);
    return threads;
  }
  double wants(pid_t pid) const { return wants_.contains(pid) ? wants_.at(pid) : 1; }

  /// A second passes; nodes say what they do.
  void measure() {
    now_ += seconds(1);
    for (KnownNode& known : nodes_) {
      const std::string& name = known.vector.node;
      const double owner = owner_[name] + on(name, true);
      const double guests = others_[name] + on(name, false);
      known.vector.sequence++;
      known.vector.load.runnable = owner + guests;
      known.vector.load.guests = guests;
      known.vector.guests = static_cast<std::uint32_t>(
          others_[name] + (name == "n1" ? 0 : std::ranges::count(jobs_, name, &JobFigures::where)));
      const double cpus = known.vector.load.cpus;
      for (JobFigures& job : jobs_) {
        if (job.where != name) continue;
        const double share = name == "n1" ? cpus / owner : (cpus - owner) / guests;
        job.cpus = Cpus(wants(job.pid) * std::clamp(share, 0.01, 1.0));
        job.span = Seconds(1);
      }
    }
  }

  std::vector<MoveOrder> decide() {
    measure();
    return balancer_.decide(now_, nodes_, jobs_);
  }

  /// Lets the balancer have its way for a while. Returns the number of moves.
  int settle(int for_seconds) {
    int moves = 0;
    for (int i = 0; i < for_seconds; ++i)
      for (const MoveOrder& order : decide()) {
        ++moves;
        balancer_.move_ended(now_ + milliseconds(200), order.pid, {});
        figures(order.pid).where = order.target == "home" ? "n1" : order.target;
      }
    return moves;
  }

  /// A program starts at home whose runs have taken `promised` seconds. Where it is sent at once.
  std::string start(double promised, std::uint64_t memory = kMb) {
    JobFigures& started = job("n1");
    started.lived = CpuSeconds(0.05);
    started.promised = CpuSeconds(promised);
    started.memory = memory;
    std::vector<JobFigures> glanced = jobs_;
    for (JobFigures& job : glanced) {
      job.span = Seconds(0);
      job.working = job.at_home = true;
    }
    const auto orders = balancer_.decide_for_started(now_, nodes_, glanced);
    return orders.empty() ? "" : orders.front().target;
  }

  /// The same as soon as it has been executed.
  std::string execute(double promised) {
    JobFigures& started = job("n1");
    started.lived = CpuSeconds(0);
    started.promised = CpuSeconds(promised);
    started.memory = kMb;
    started.file_calls = PerCpuSecond(10'000);
    const auto order = balancer_.place_at_exec(now_, nodes_, started);
    if (order) started.where = order->target;
    return order ? order->target : "";
  }

  /// The links to all nodes have been full at so many megabytes a second together.
  void fill_links(double megabytes) {
    const LinkSample third{megabytes * kMb / 3, true};
    balancer_.costs().take_links(now_, {{"n2", third}, {"n3", third}, {"n4", third}});
  }

  JobFigures& figures(pid_t pid) { return *std::ranges::find(jobs_, pid, &JobFigures::pid); }
  std::vector<int> spread() const {
    std::vector<int> counts;
    for (const KnownNode& known : nodes_)
      counts.push_back(
          static_cast<int>(std::ranges::count(jobs_, known.vector.node, &JobFigures::where)));
    return counts;
  }

  std::vector<KnownNode> nodes_;
  std::vector<JobFigures> jobs_;
  std::map<std::string, double> owner_;   ///< threads of nodes' own work but n1's jobs
  std::map<std::string, double> others_;  ///< threads of guests from elsewhere
  std::map<pid_t, double> wants_;         ///< of a CPU, if it is less than one
  pid_t next_pid_ = 100;
  Balancer::TimePoint now_{std::chrono::hours(1)};
  Balancer balancer_{{"n1", {"lab"}}, {}, 1};
};

}  // namespace drover

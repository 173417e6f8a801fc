#include "loadd/placement/measured_costs.h"

#include <algorithm>
#include <utility>

#include "common/local/states.h"

namespace drover {
namespace {

constexpr double kNewMeasurement = 0.3;
/// What a deputy has used when its process has left is not all: migrated and P have worked for the
/// move, too, and the deputy has yet to end.
constexpr double kHomePerDeputy = 1.5;
/// Than expected: a pause that may have been for files is believed only if it comes again.
constexpr double kMostLongerAtOnce = 1.5;
/// The next job may write its memory faster than those before.
constexpr double kLeastPausedShare = 0.05;
/// So many calls at least outweigh what a deputy does besides.
constexpr std::uint64_t kCallsToMeasure = 300;
constexpr std::chrono::seconds kLongestMeasurement{5};

double seconds_of(std::uint64_t ns) { return static_cast<double>(ns) / 1e9; }

/// One hiccup does not make it more than a few times as much.
double followed(double mean, double latest) {
  constexpr double kMostAtOnce = 10;
  return mean + kNewMeasurement * (std::clamp(latest, 0.0, kMostAtOnce * mean) - mean);
}

/// A move tells of the part that is the greater one for its size.
MoveTime followed(MoveTime time, double bytes, double seconds) {
  const double for_bytes = bytes * time.per_byte;
  if (for_bytes <= time.fixed)
    time.fixed = followed(time.fixed, std::max(seconds - for_bytes, seconds / 2));
  else
    time.per_byte = followed(time.per_byte, std::max(seconds - time.fixed, seconds / 2) / bytes);
  return time;
}

}  // namespace

void MeasuredCosts::left_home(TimePoint now, const local::Migrated& move,
                              const PlacementSettings& settings, bool at_once) {
  const Tariff before = of(move.to(), settings);
  const auto pages =
      static_cast<double>(move.bytes() - std::min(move.bytes(), move.content_bytes()));
  double pause = seconds_of(move.freeze_ns());
  if (at_once) pause = std::min(pause, kMostLongerAtOnce * before.transfer.of(pages));
  Link link{before.transfer, before.paused_share};
  const bool is_large = pages * link.transfer.per_byte > link.transfer.fixed;
  if (move.rounds() == 0) {
    link.transfer = followed(link.transfer, pages, pause);
  } else {
    if (is_large)
      link.transfer.per_byte =
          followed(link.transfer.per_byte,
                   (seconds_of(move.duration_ns()) - seconds_of(move.content_ns())) / pages);
    if (pause < link.transfer.fixed) link.transfer.fixed = followed(link.transfer.fixed, pause);
  }
  if (is_large && !at_once) {
    const double share = (pause - link.transfer.fixed) / (pages * link.transfer.per_byte);
    link.paused_share = followed(link.paused_share, std::clamp(share, kLeastPausedShare, 1.0));
  }
  links_[move.to()] = {link, now};
  if (move.home_cpu_ns() > 0)
    move_cpu_ = {followed(before.move_cpu, pages, kHomePerDeputy * seconds_of(move.home_cpu_ns())),
                 now};
}

void MeasuredCosts::take_calls(TimePoint now, const local::JobList& list) {
  std::unordered_map<pid_t, Served> served;
  for (const local::Job& job : list.jobs()) {
    if (job_status_named(job.state()) != JobStatus::kAway || job.deputy_cpu_ns() == 0) continue;
    if (job.round_trip_ns() > 0) round_trips_[job.where()] = {seconds_of(job.round_trip_ns()), now};
    Served latest{job.moves(), 0, job.deputy_cpu_ns() + job.cpu_home_ns(), now};
    for (const local::CallCount& call : job.calls()) latest.calls += call.served();
    const auto known = served_.find(job.pid());
    const bool same_stay = known != served_.end() && known->second.moves == latest.moves &&
                           known->second.cpu_ns <= latest.cpu_ns;
    if (same_stay && latest.calls < known->second.calls + kCallsToMeasure) {
      // Who waits for a busy home makes few calls a second, and those are the dear ones.
      if (now - known->second.when < kLongestMeasurement) latest = known->second;
    } else if (same_stay) {
      const double each = seconds_of(latest.cpu_ns - known->second.cpu_ns) /
                          static_cast<double>(latest.calls - known->second.calls);
      call_cpu_ = {followed(call_cpu_ ? call_cpu_->value : Tariff().call_cpu, each), now};
    }
    served[job.pid()] = latest;
  }
  served_ = std::move(served);
  const auto is_old = [&](const auto& measured) { return measured.when + kRemembered < now; };
  std::erase_if(links_, [&](const auto& entry) { return is_old(entry.second); });
  std::erase_if(round_trips_, [&](const auto& entry) { return is_old(entry.second); });
  if (move_cpu_ && is_old(*move_cpu_)) move_cpu_.reset();
  if (call_cpu_ && is_old(*call_cpu_)) call_cpu_.reset();
}

void MeasuredCosts::set_home_speed(double speed) {
  constexpr double kLeast = 0.25;
  home_speed_ = std::clamp(speed, kLeast, 1.0);
}

Tariff MeasuredCosts::of(const std::string& node, const PlacementSettings& settings) const {
  Tariff tariff;
  tariff.transfer = {settings.freeze, 1 / (settings.bandwidth * 1e6)};
  tariff.call = settings.call_cost / 1000;
  tariff.move_cpu = {tariff.move_cpu.fixed / home_speed_, tariff.move_cpu.per_byte / home_speed_};
  if (move_cpu_) tariff.move_cpu = move_cpu_->value;
  if (call_cpu_) tariff.call_cpu = call_cpu_->value;
  if (const auto measured = links_.find(node); measured != links_.end()) {
    if (!settings.freeze_is_set) tariff.transfer.fixed = measured->second.value.transfer.fixed;
    if (!settings.bandwidth_is_set)
      tariff.transfer.per_byte = measured->second.value.transfer.per_byte;
    tariff.paused_share = measured->second.value.paused_share;
  }
  // The guest has about as much to do for a call as home has.
  if (const auto trip = round_trips_.find(node);
      trip != round_trips_.end() && !settings.call_cost_is_set)
    tariff.call = trip->second.value + 2 * tariff.call_cpu;
  tariff.call_cpu = std::min(tariff.call_cpu, tariff.call);
  return tariff;
}

}  // namespace drover

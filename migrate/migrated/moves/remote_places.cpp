#include "migrate/migrated/moves/remote_places.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/local/messages.h"
#include "common/local/socket.h"
#include "migrate/image/image.h"
#include "migrate/memory_limits.h"
#include "migrate/migrated/moves/move_rules.h"

namespace drover {

void RemotePlaces::request(Wanted wanted) {
  const auto request = std::make_shared<Request>(Request{std::move(wanted)});
  requests_[request->job->id] = request;
  if (has_turn(*request)) return connect(request);
  jobs_.changed(*request->job);
  waiting_.push_back(request);
}

void RemotePlaces::forget(const Job& job) {
  requests_.erase(job.id);
  pass_turn();
}

void RemotePlaces::release(const Job& job) {
  const auto found = requests_.find(job.id);
  if (found != requests_.end() && found->second->was_asked)
    handshake_.release(found->second->node, job.id, job.epoch);
}

bool RemotePlaces::has_turn(const Request& request) const {
  constexpr std::ptrdiff_t kMostToOneNode = 8;
  const auto to_node = std::ranges::count_if(requests_, [&](const auto& other) {
    return other.second->is_under_way && other.second->node == request.node;
  });
  return to_node < kMostToOneNode && (!request.leaves_home() || has_memory_for_move(*request.job));
}

// A move frees memory only at its end. Until then its deputy needs 10 to 20 MB, its image may go to
// a spool in memory, and processes grow until they are stopped. One move is always allowed, since
// it is the way out of a shortage.
bool RemotePlaces::has_memory_for_move(const Job& job) const {
  constexpr std::uint64_t kBytesPerMove = 64 << 20;
  const auto begun = std::ranges::count_if(requests_, [](const auto& other) {
    return other.second->leaves_home() && (other.second->is_under_way || other.second->was_asked);
  });
  if (begun == 0) return true;
  const auto groups = cgroups_of(job.pid);
  return !groups || std::ranges::all_of(read_memory_domains(*groups, read_machine_memory(), 0),
                                        [&](const MemoryDomain& domain) {
                                          return domain.available >= (begun + 1) * kBytesPerMove;
                                        });
}

// From the loop: a request may fail at once, and its owner is not to be called from within itself.
void RemotePlaces::pass_turn() {
  if (!waiting_.empty()) next_turn_ = context_.loop.after(kNoWait, [this] { begin_waiting(); });
}

void RemotePlaces::begin_waiting() {
  std::set<std::string> busy;
  for (const RequestPtr& request : std::exchange(waiting_, {})) {
    if (!is_current(request)) continue;
    if (!busy.contains(request->node) && has_turn(*request)) {
      connect(request);
    } else {
      busy.insert(request->node);
      waiting_.push_back(request);
    }
  }
}

void RemotePlaces::connect(const RequestPtr& request) {
  request->is_under_way = true;
  const auto connecting = [this, request] {
    ++request->job->epoch;
    jobs_.changed(*request->job);
    request->trace().note("process {}: connecting to {} ({})", request->job->pid, request->node,
                          request->reason.words());
  };
  const auto asked = [request] {
    request->was_asked = true;
    request->asked();
  };
  handshake_.start(
      {.node = request->node,
       .most_clock_skew = kMostClockSkew,
       .is_wanted = [this, request] { return is_current(request); },
       .connecting = connecting,
       .question = [this, request] { return question(*request); },
       .asked = asked,
       .accept = [this, request](const peer::Prepared& told) { accept(*request, told); },
       .done = [this, request](auto channel) { finish(*request, std::move(channel)); }});
}

Result<peer::PrepareBody> RemotePlaces::question(Request& request) const {
  const Job& job = *request.job;
  const auto process = read_process(job.pid);
  if (!process) return process_gone("has exited");
  request.place.rss_bytes = std::max(job.away_rss_bytes, process->rss_bytes + process->swap_bytes);
  peer::PrepareBody prepare;
  prepare.set_job(job.id);
  prepare.set_epoch(job.epoch);
  prepare.set_pid(job.pid);
  prepare.set_uid(job.uid);
  prepare.set_gid(job.gid);
  const std::uint64_t bytes = std::max(request.place.rss_bytes, request.replay_bytes.value_or(0));
  prepare.set_memory_bytes(std::max(job.options.memory_bytes, bytes));
  prepare.set_command(process->command);
  if (job.root && (job.options.cpus > 0 || job.options.memory_bytes > 0)) {
    prepare.mutable_reservation()->set_job(job.root->id);
    prepare.mutable_reservation()->set_cpus(job.options.cpus);
    prepare.mutable_reservation()->set_bytes(job.options.memory_bytes);
  }
  prepare.set_from_guest(request.is_hop);
  return prepare;
}

void RemotePlaces::accept(Request& request, const peer::Prepared& told) {
  const std::string& node = request.node;
  request.place.source_ticket = told.source_ticket();
  // A program's loader has yet to choose the code of its libraries by the CPU.
  request.place.takes_at_exec = !told.shows_own_cpu();
  if (request.place.takes_at_exec)
    take_at_exec_.insert(node);
  else
    take_at_exec_.erase(node);
  request.place.lender = arrange_loan(request);
}

void RemotePlaces::finish(Request& request, Result<PlaceChannel> channel) {
  if (!channel) return request.ready(channel.error());
  request.place.socket = std::move(channel->socket);
  request.place.key = std::move(channel->key);
  // Deputies have precedence while they move: hundreds would leave their own processes no CPU.
  constexpr std::chrono::seconds kForSmallMove{3};
  request.end_of_turn = context_.loop.after(kForSmallMove, [this, own = &request] {
    own->is_under_way = false;
    pass_turn();
  });
  request.ready(std::move(request.place));
}

/// Gives RemotePlace::lender.
std::string RemotePlaces::arrange_loan(const Request& request) {
  const Job& job = *request.job;
  if (request.is_hop || request.replay_bytes) return {};
  return loans_.arrange({job.uid, job.command, request.node, job.epoch});
}

/// False if it has been given up while one of its steps was under way.
bool RemotePlaces::is_current(const RequestPtr& request) const {
  const auto found = requests_.find(request->job->id);
  return found != requests_.end() && found->second == request;
}

}  // namespace drover

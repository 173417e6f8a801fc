#include "tools/mosrun/start.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <thread>
#include <utility>

#include "common/cpu/level.h"
#include "common/foreign_words.h"
#include "common/local/client.h"
#include "common/local/states.h"
#include "common/local/usable_cpus.h"
#include "common/text.h"
#include "tools/mosrun/checkpoints.h"
#include "tools/mosrun/cpu_switches.h"
#include "tools/mosrun/wide.h"

namespace drover::mosrun {
namespace {

using std::chrono::milliseconds;
using Clock = std::chrono::steady_clock;

// As env(1) and nohup(1) have it.
constexpr int kExitNotExecutable = 126;
constexpr int kExitNotFound = 127;

/// How often a daemon that has gone is looked for, and after how long that is said.
constexpr milliseconds kLeastPause{250};
constexpr milliseconds kLongestPause{5000};
constexpr milliseconds kQuietOutage{3000};
/// When hundreds of jobs start at once, migrated answers the last after it has moved the first.
constexpr std::chrono::minutes kPatienceInBurst{2};
/// What could be found out from them is found out later, too.
constexpr milliseconds kPatienceForNodes{1000};

constexpr std::size_t kLongestMessage = 4096;

std::string joined(const std::vector<std::string>& words) {
  std::string text;
  for (const std::string& word : words) text += (text.empty() ? "" : " ") + word;
  return text.substr(0, 1000);
}

/// As loadd is told it: 0 for the default.
std::uint32_t level_of(const JobRequest& job) {
  if (job.cpu == kNativeCpu) return number_of(cpu_level_of(CpuFeatures::of(own_cpu_features())));
  const auto level = cpu_level_named(job.cpu);
  return level ? number_of(*level) : 0;
}

Result<Place> best_node(const JobRequest& job) {
  DROVER_TRY(LocalClient client, LocalClient::connect(job.run_dir, kLoadd));
  local::Request request;
  local::BestNode& wanted = *request.mutable_best_node();
  wanted.set_memory_bytes(job.memory_bytes);
  wanted.set_cpus(job.cpus);
  wanted.mutable_only_nodes()->Assign(job.only_nodes.begin(), job.only_nodes.end());
  wanted.set_cpu_level(level_of(job));
  DROVER_TRY(const local::Reply reply, client.ask_one(request));
  return Place{reply.chosen().node(), std::move(client), {}};
}

/// Waits for a daemon that has gone. Thousands may do so at once: the longer it is away, the more
/// rarely they try, and not all at the same moment.
class Outage {
 public:
  milliseconds lasted() const {
    return std::chrono::duration_cast<milliseconds>(Clock::now() - since_);
  }

  void pause(const std::string& what, const Error& why) {
    if (lasted() >= kQuietOutage && !std::exchange(said_, true))
      say("waiting for " + what + ": " + why.message());
    const milliseconds pause = std::clamp(lasted() / 2, kLeastPause, kLongestPause);
    std::this_thread::sleep_for(pause + pause * (::getpid() % 16) / 16);
  }

 private:
  Clock::time_point since_ = Clock::now();
  bool said_ = false;
};

/// Waits until loadd says that there is room. A restarted loadd is told how long this one has
/// waited, which gives it its place again.
Result<Place> place_from_queue(const JobRequest& job, const std::vector<std::string>& command) {
  const Clock::time_point since = Clock::now();
  for (Outage outage;;) {
    auto client = LocalClient::connect(job.run_dir, kLoadd);
    if (!client) {
      outage.pause("the queue", client.error());
      continue;
    }
    local::Request request;
    local::Enqueue& wanted = *request.mutable_enqueue();
    wanted.set_memory_bytes(job.memory_bytes);
    wanted.set_cpus(job.cpus);
    wanted.mutable_only_nodes()->Assign(job.only_nodes.begin(), job.only_nodes.end());
    wanted.set_waited_ms(static_cast<std::uint64_t>(
        std::chrono::duration_cast<milliseconds>(Clock::now() - since).count()));
    wanted.set_priority(job.priority);
    wanted.set_command(joined(command));
    wanted.set_cpu_level(level_of(job));
    const auto reply = client->ask_one(request, kForever);
    if (reply) return Place{reply->chosen().node(), *std::move(client), {}};
    if (!client->lost()) return reply.error();
    outage = {};
    outage.pause("the queue", reply.error());
  }
}

/// Why no node will ever be asked to take it, however long one waits; empty if one may be.
std::string why_nowhere(const JobRequest& job, const std::vector<local::Node>& nodes) {
  constexpr auto kMemory = &local::Node::total_bytes;
  if (nodes.empty()) return {};
  const auto most = std::ranges::max_element(nodes, {}, kMemory);
  const bool all_heard = std::ranges::min(nodes, {}, kMemory).total_bytes() > 0;
  if (all_heard && job.memory_bytes > most->total_bytes())
    return fmt::format("no node has {} MB of memory: the largest is {} with {} MB",
                       job.memory_bytes >> 20, most->node(), most->total_bytes() >> 20);
  const auto is_large_enough = [&](const local::Node& node) {
    return cpus_for_jobs(node) >= job.cpus && node.total_bytes() >= job.memory_bytes;
  };
  if (all_heard && std::ranges::none_of(nodes, is_large_enough))
    return fmt::format("no node has {} CPUs{}", job.cpus,
                       job.memory_bytes > 0 ? " and that much memory" : "");
  for (const std::string& name : job.only_nodes)
    if (std::ranges::find(nodes, name, &local::Node::node) == nodes.end())
      return name + " is not a node of the cluster";
  return {};
}

/// Who writes -j8 means make's.
std::string hint_at_make(const JobRequest& job) {
  const bool number = job.only_nodes.size() == 1 &&
                      job.only_nodes[0].find_first_not_of("0123456789") == std::string::npos;
  return number
             ? ": -j takes node names; put make's -j after make: mosrun make -j" + job.only_nodes[0]
             : "";
}

/// Registers with the node to start on; with none if loadd has chosen this one. Gives what is
/// masked.
Result<CpuFeatures> register_at(LocalClient& migrated, const JobRequest& job, const Place& place) {
  migrated.allow_tracing();
  std::string start_on = place.node;
  if (place.loadd) {
    local::Request question;
    question.mutable_status();
    DROVER_TRY(const local::Reply self, migrated.ask_one(question, kPatienceInBurst));
    if (self.status().node() == start_on) start_on.clear();
  }
  local::Request request;
  local::RegisterJob& registered = *request.mutable_register_job();
  registered.set_start_on(start_on);
  registered.set_best(job.start == JobRequest::Start::kBest ||
                      job.start == JobRequest::Start::kQueue);
  registered.set_never_automatic(job.never_automatic);
  registered.set_memory_bytes(job.memory_bytes);
  registered.set_cpus(job.cpus);
  registered.set_on_loss(job.on_loss);
  registered.set_keep_memory(job.keep_memory);
  registered.set_synchronous(job.synchronous);
  registered.set_protect(std::string(protect_mode_name(job.protect)));
  registered.mutable_only_nodes()->Assign(job.only_nodes.begin(), job.only_nodes.end());
  registered.set_tasks(std::string(task_mode_name(job.tasks)));
  registered.set_is_line(job.is_line);
  registered.set_cpu(job.cpu);
  registered.set_is_wide(is_wide());
  if (!job.checkpoint_dir.empty()) *registered.mutable_checkpoints() = plan_of_checkpoints(job);
  if (job.restored) {
    registered.set_restored_pid(job.restored->pid());
    registered.set_restored_from_ms(job.restored->taken_ns() / 1'000'000);
  }
  DROVER_TRY(const local::Reply reply, migrated.ask_one(request, kPatienceInBurst));
  return CpuFeatures::decode(as_bytes(reply.registered().masked_features()));
}

std::optional<std::string> own_variable(const char* name) {
  const char* const value = std::getenv(name);
  return value == nullptr ? std::nullopt : std::optional<std::string>(value);
}

}  // namespace

void say(const std::string& what) {
  std::fprintf(stderr, "mosrun: %s\n", plain_words(what, kLongestMessage).c_str());
}

std::vector<local::Node> known_nodes(const JobRequest& job) {
  std::vector<local::Node> nodes;
  auto client = LocalClient::connect(job.run_dir, kLoadd);
  if (!client) return nodes;
  local::Request request;
  request.mutable_list_nodes();
  const auto replies = client->ask(request, kPatienceForNodes);
  if (!replies) return nodes;
  for (const local::Reply& reply : *replies)
    nodes.insert(nodes.end(), reply.nodes().nodes().begin(), reply.nodes().nodes().end());
  return nodes;
}

// What is known to be in vain is not tried: that would take longer than many a program runs.
Result<Place> choose_place(const JobRequest& job, const std::vector<std::string>& command) {
  using Start = JobRequest::Start;
  const bool particular = job.start == Start::kNode || job.memory_bytes > 0 || job.cpus > 0 ||
                          (job.start == Start::kQueue && !job.only_nodes.empty());
  const auto nodes = particular ? known_nodes(job) : std::vector<local::Node>();
  if (const std::string why = why_nowhere(job, nodes); !why.empty()) {
    if (job.start == Start::kQueue) return refusal(why);
    return Place{{}, {}, why};
  }
  if (job.start == Start::kQueue) return place_from_queue(job, command);
  if (job.start == Start::kBest) {
    auto best = best_node(job);
    return best ? std::move(best) : Place{{}, {}, best.error().message()};
  }
  const auto wanted = std::ranges::find(nodes, job.node, &local::Node::node);
  if (wanted != nodes.end() && node_health_named(wanted->state()) == NodeHealth::kDead)
    return Place{{}, {}, job.node + " is dead"};
  return Place{job.node, {}, {}};
}

// To register twice does no harm: it is the same job.
Result<Admission> register_job(const JobRequest& job, Place place) {
  for (Outage outage;;) {
    auto client = LocalClient::connect(job.run_dir);
    const auto done =
        client ? register_at(*client, job, place) : Result<CpuFeatures>(client.error());
    if (done) {
      return Admission{std::move(place.loadd), *std::move(client),
                       place.why_home.empty() ? "" : place.why_home + "; starting at home", *done};
    }
    // migrated hangs up on a user who has too many connections.
    const bool is_turned_away =
        client && done.error().code != ETIMEDOUT && outage.lasted() < kPatienceInBurst;
    if (!(job.patient || is_turned_away) || (client && !client->lost()))
      return Error{0, done.error().message() + hint_at_make(job), done.error().kind};
    outage.pause(kMigrated, done.error());
  }
}

Result<Admission> admit(const JobRequest& job, const std::vector<std::string>& command,
                        bool moves) {
  DROVER_TRY(Place place, choose_place(job, command));
  if (!moves) place.node.clear();
  return register_job(job, std::move(place));
}

int become_job(const JobRequest& request, const std::vector<std::string>& command) {
  const auto admitted = admit(request, command);
  if (!admitted) {
    say(admitted.error().message());
    return 1;
  }
  if (!admitted->warning.empty()) say(admitted->warning);
  return execute(command, admitted->masked);
}

int execute(std::vector<std::string> command, const CpuFeatures& masked) {
  if (!masked.empty()) {
    MaskedCommand changed =
        mask_cpu_features(masked, CpuFeatures::of(own_cpu_features()), command, own_variable,
                          age_of_numpy(command.front(), own_variable));
    for (const auto& [name, value] : changed.variables) ::setenv(name.c_str(), value.c_str(), 1);
    command = std::move(changed.words);
  }
  // .NET writes its code through a second mapping of a memfd that it keeps open, and what has that
  // cannot leave. By this variable it does without (W^X in its documentation).
  ::setenv("DOTNET_EnableWriteXorExecute", "0", /*overwrite=*/0);
  // Each MPI rank would otherwise map PMIx's store, which mpirun has open for writing. With this
  // component of PMIx's gds framework, a rank keeps its own copy (ompi_info(1), pmix_info(1)).
  ::setenv("PMIX_MCA_gds", "hash", /*overwrite=*/0);
  const std::vector<char*> argv = exec_pointers(command);
  ::execvp(argv[0], argv.data());
  const int code = errno;
  say(command[0] + ": " + std::strerror(code));
  return code == ENOENT ? kExitNotFound : kExitNotExecutable;
}

}  // namespace drover::mosrun

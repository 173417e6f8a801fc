#include "migrate/tasks/host/task_host.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <climits>
#include <set>

#include "common/clock.h"
#include "migrate/guest/link/hop_channel.h"
#include "migrate/guest_status.h"
#include "migrate/order.pb.h"

namespace drover::tasks {

TaskHost::TaskHost(SecureChannel channel, ControlLine migrated, Launcher& launcher,
                   const TaskIds& ids, std::string cpuid, ContentStore* store)
    : link_(std::move(channel), Link::End::kNode),
      migrated_(std::move(migrated)),
      files_(std::bind_front(&TaskHost::post, this), store, {}),
      hosting_{files_, launcher, ids, std::move(cpuid)} {}

Error TaskHost::run() {
  return link_.run(
      std::bind_front(&TaskHost::take, this), [this] { report(); }, [this] { report_waits(); });
}

Status TaskHost::take(ByteView bytes) {
  DROVER_TRY(auto message, decode_message<wire::ToHost>(bytes, "home"));
  if (message.has_hello()) return greet(message.hello());
  for (wire::Foreseen& foreseen : *message.mutable_foreseen()) {
    if (foreseen.question().path().size() >= PATH_MAX) return malformed("path too long");
    if (foreseen.is_expected() && expected_.size() < kMostExpectedParts)
      expected_.push_back(foreseen.question());
    files_.learn(std::move(foreseen));
  }
  if (message.has_answer())
    return take_answer(message.number(), std::move(*message.mutable_answer()));
  if (message.has_stale()) files_.forget(message.stale());
  const std::lock_guard lock(mutex_);
  if (message.has_stale())
    for (auto& [number, contact] : tasks_) contact.orders.put(message);
  const auto task = tasks_.find(message.number());
  if (message.has_start()) {
    if (!is_greeted_ || task != tasks_.end()) return malformed("unexpected task");
    start(message.number(), message.start());
  } else if ((message.has_signal() || message.has_abandon() || message.make_is_ending() ||
              message.has_most_cpu_ns() || message.has_unread_stream()) &&
             task != tasks_.end()) {
    if (message.has_abandon()) task->second.is_abandoned = true;
    task->second.orders.put(std::move(message));
  }
  // Home names the parts on a mount that has a server only after their task has started.
  if (!tasks_.empty()) prefetch_expected();
  return {};
}

// Offsets count from the machine's own clocks (time_namespaces(7)).
Status TaskHost::greet(const wire::Hello& hello) {
  TaskSurroundings surroundings;
  if (std::exchange(is_greeted_, true) || hello.groups_size() > std::ssize(surroundings.groups))
    return malformed("unexpected greeting");
  if (!hello.lender().empty()) {
    constexpr std::chrono::milliseconds kToConnect{1000};
    DROVER_TRY(const HopOrder lender, HopOrder::decode(as_bytes(hello.lender())));
    // The borrower has a thread of its own.
    files_.borrower().reach_lender_by([socket = migrated_.fd(), lender, kToConnect] {
      ControlLine migrated{LocalSocket(OwnedFd(::dup(socket)))};
      return dial_lender(migrated, lender, kToConnect);
    });
  }
  surroundings.group_count = hello.groups_size();
  std::ranges::copy(hello.groups(), surroundings.groups.begin());
  DROVER_TRY(surroundings.clocks, ClockOffsets::own());
  const auto ahead = [](std::int64_t at_home, clockid_t clock) {
    return std::clamp<std::int64_t>(at_home, 0, INT64_MAX / 4) - now_ns(clock);
  };
  surroundings.clocks.monotonic_ns += ahead(hello.monotonic_ns(), CLOCK_MONOTONIC);
  surroundings.clocks.boottime_ns += ahead(hello.boottime_ns(), CLOCK_BOOTTIME);
  return hosting_.launcher.set_surroundings(surroundings);
}

void TaskHost::start(std::uint64_t number, const wire::Start& start) {
  TaskContact& contact = tasks_[number];
  contact.tell_home = [this, number](wire::ToHome message) {
    message.set_number(number);
    link_.send(message);
  };
  auto work = [this, number, &contact, start = start]() mutable {
    wire::Log log;
    HostedTask task(hosting_, std::move(start), contact);
    const wire::Outcome outcome = task.run(log);
    contact.outlived_signals = outcome.reaction().has_saved() ? outcome.signals() : 0;
    contact.waits.begin();
    send_log(number, log, contact);
    if (!contact.is_abandoned) send_outcome(number, outcome);
    const std::lock_guard lock(mutex_);
    ended_cpu_ns_ += outcome.cpu_ns();
    tasks_.erase(number);
  };
  if (tasks_.size() <= kMostTasks && contact.orders.fd() >= 0 && threads_.start(std::move(work)))
    return;
  tasks_.erase(number);
  send_outcome(number, discarded(wire::NODE, "it has too many tasks"));
}

void TaskHost::send_log(std::uint64_t number, wire::Log& log, const TaskContact& contact) {
  wire::ToHome message;
  message.set_number(number);
  std::size_t bytes = 0;
  const auto send_all = [&](auto& entries, auto add) {
    for (auto& entry : entries) {
      if (contact.is_abandoned) return;
      bytes += entry.ByteSizeLong();
      *(message.mutable_log()->*add)() = std::move(entry);
      if (bytes < kPartBytes) continue;
      link_.await_room();
      link_.send(message);
      message.clear_log();
      bytes = 0;
    }
  };
  send_all(*log.mutable_facts(), &wire::Log::add_facts);
  send_all(*log.mutable_claims(), &wire::Log::add_claims);
  send_all(*log.mutable_effects(), &wire::Log::add_effects);
  send_all(*log.mutable_outputs(), &wire::Log::add_outputs);
  send_all(*log.mutable_unfinished(), &wire::Log::add_unfinished);
  if (message.has_log()) link_.send(message);
}

void TaskHost::send_outcome(std::uint64_t number, const wire::Outcome& outcome) {
  wire::ToHome message;
  message.set_number(number);
  *message.mutable_outcome() = outcome;
  link_.send(message);
}

void TaskHost::post(const wire::Question& question, HomeAnswers::Take take) {
  wire::ToHome message;
  *message.mutable_question() = question;
  std::unique_lock lock(mutex_);
  message.set_number(++last_question_);
  questions_[last_question_] = std::move(take);
  lock.unlock();
  link_.send(message);
}

Status TaskHost::take_answer(std::uint64_t number, wire::Answer answer) {
  std::unique_lock lock(mutex_);
  auto question = questions_.extract(number);
  lock.unlock();
  if (!question) return malformed("unexpected answer");
  question.mapped()(std::move(answer));
  return {};
}

void TaskHost::prefetch_expected() {
  for (wire::Question& part : std::exchange(expected_, {})) {
    prefetcher_.add([this, part = std::move(part)] {
      if (const std::lock_guard lock(mutex_); tasks_.empty()) return;
      files_.prefetch(part);
    });
  }
}

void TaskHost::report() {
  order::GuestEvent event;
  order::GuestState& state = *event.mutable_state();
  state.set_state(std::string(guest_status_word(GuestStatus::kRunning)));
  const std::lock_guard lock(mutex_);
  state.set_cpu_ns(ended_cpu_ns_);
  state.set_rss_bytes(files_.content_bytes());
  std::set<std::string> programs;
  for (auto& [number, task] : tasks_) {
    if (const auto program = task.program.load()) programs.insert(*program);
    state.set_cpu_ns(state.cpu_ns() + task.cpu_ns);
    state.set_rss_bytes(state.rss_bytes() + task.memory_bytes);
  }
  state.set_programs(fmt::format("{}", fmt::join(programs, ",")));
  migrated_.say_again(event);
}

// On a crowded node the view's own work takes a while, too, but hardly half of a whole second.
void TaskHost::report_waits() {
  constexpr std::uint64_t kLeastWaitNs = std::chrono::nanoseconds(Link::kHeartbeat).count() / 2;
  constexpr std::size_t kLooksInSecond = Link::kHeartbeat / Link::kProgressPeriod;
  const std::lock_guard lock(mutex_);
  for (auto& [number, task] : tasks_) {
    std::deque<std::uint64_t>& waited = task.waited_at_looks;
    waited.push_back(task.waits.total_ns());
    if (waited.size() > kLooksInSecond + 1) waited.pop_front();
    if (waited.back() <= waited.front() + kLeastWaitNs) continue;
    wire::ToHome message;
    message.set_number(number);
    wire::Progress& progress = *message.mutable_progress();
    progress.set_cpu_ns(task.cpu_ns);
    progress.set_waited_ns(waited.back());
    progress.set_bytes(task.bytes);
    if (const auto count = task.outlived_signals.load()) progress.set_outlived_signals(*count);
    link_.send(message);
  }
}

}  // namespace drover::tasks

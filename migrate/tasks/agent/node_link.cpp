#include "migrate/tasks/agent/node_link.h"

#include <climits>
#include <ranges>

#include "common/clock.h"
#include "common/foreign_words.h"

namespace drover::tasks {

bool SentTask::add(wire::Log& piece) {
  const std::uint64_t entries = piece.facts_size() + piece.claims_size() + piece.effects_size() +
                                piece.outputs_size() + piece.unfinished_size();
  std::uint64_t bytes = piece.ByteSizeLong() + entries * sizeof(wire::Effect);
  for (const wire::Fact& fact : piece.facts())
    bytes += fact.read_parts().size() * sizeof(std::uint32_t);
  entries_ += entries;
  bytes_ += bytes;
  if ((bytes_of_all_ += bytes) > kMostBytesOfAll || bytes_ > kMostLogBytes ||
      entries_ > kMostLogEntries)
    return false;
  if (entries == entries_)
    log.Swap(&piece);
  else
    log.MergeFrom(piece);
  return true;
}

void SentTask::pass_on(const wire::Activity& activity) {
  const auto now = std::chrono::steady_clock::now();
  if (now < activity_due) return;
  activity_due = now + kLeastActivityPause / 2;
  wire::ToHolder message;
  wire::Activity& checked = *message.mutable_activity();
  checked.set_cpu_ns(activity.cpu_ns());
  checked.set_rss_bytes(activity.rss_bytes());
  for (const std::string& name : activity.programs() | std::views::take(kMostProgramsOfTask))
    checked.add_programs(name.substr(0, kProgramNameBytes));
  news.put(message);
}

void SentTask::end(wire::Outcome outcome) {
  wire::ToHolder message;
  *message.mutable_ended() = std::move(outcome);
  news.put(std::move(message));
}

NodeLink::NodeLink(SecureChannel channel, const std::string& lender, const FileServer& files,
                   ChangeHints& hints, UseHistory& history, Servers& servers)
    : link_(std::move(channel), Link::End::kHome),
      files_(files),
      hints_(hints),
      history_(history),
      servers_(servers),
      foresight_({files, hints, history, servers.mounts}, std::nullopt, id(),
                 std::bind_front(&NodeLink::send_foreseen, this)) {
  wire::ToHost message;
  wire::Hello& hello = *message.mutable_hello();
  hello.mutable_groups()->Resize(::getgroups(0, nullptr), 0);
  hello.mutable_groups()->Truncate(
      std::max(::getgroups(hello.groups_size(), hello.mutable_groups()->mutable_data()), 0));
  hello.set_lender(lender);
  hello.set_monotonic_ns(now_ns(CLOCK_MONOTONIC));
  hello.set_boottime_ns(now_ns(CLOCK_BOOTTIME));
  link_.send(message);
}

void NodeLink::run() {
  const Error end = link_.run(std::bind_front(&NodeLink::take, this), [this] { tick(); });
  const std::string why =
      end.kind == ErrorKind::kRefused ? end.message() : "its node is lost: " + end.message();
  const std::lock_guard lock(mutex_);
  hints_.remove(id());
  for (const auto& [number, task] : std::exchange(tasks_, {}))
    task->end(discarded(wire::NODE, why));
}

// What has changed is told before what is foreseen, which it would else take away again.
std::shared_ptr<SentTask> NodeLink::start(const wire::AgentOrder& order) {
  auto task = std::make_shared<SentTask>();
  task->keys = UseHistory::Keys::of(order);
  std::unique_lock lock(mutex_);
  if (!link_.is_open() || task->news.fd() < 0) return nullptr;
  tasks_[task->number = ++last_number_] = task;
  idle_ = {};
  send_stale();
  lock.unlock();
  foresight_.prepare(task->keys);
  lock.lock();
  if (!link_.is_open()) hints_.remove(id());
  wire::ToHost message;
  message.set_number(task->number);
  (*message.mutable_start() = order.start()).set_now_ns(now_ns(CLOCK_REALTIME));
  link_.send(message);
  return task;
}

void NodeLink::pass_on(const SentTask& task, wire::ToHost message) {
  message.set_number(task.number);
  link_.send(message);
}

void NodeLink::abandon(const SentTask& task) {
  wire::ToHost message;
  message.set_number(task.number);
  message.set_abandon(true);
  link_.send(message);
  const std::lock_guard lock(mutex_);
  tasks_.erase(task.number);
}

Status NodeLink::take(ByteView bytes) {
  DROVER_TRY(auto message, decode_message<wire::ToHome>(bytes, "node"));
  if (message.has_question()) {
    answer(message.number(), message.question());
    return {};
  }
  const std::lock_guard lock(mutex_);
  const auto task = tasks_.find(message.number());
  if (task == tasks_.end() || (message.has_log() && task->second->add(*message.mutable_log())))
    return {};
  if (message.leads_group()) {
    wire::ToHolder news;
    news.set_leads_group(true);
    if (!std::exchange(task->second->leads_group, true)) task->second->news.put(news);
    return {};
  }
  if (message.has_delivery()) {
    const int signal = message.delivery().signal();
    const wire::Delivery::Disposition disposition = message.delivery().disposition();
    wire::ToHolder news;
    news.mutable_delivery()->set_signal(signal);
    news.mutable_delivery()->set_disposition(disposition);
    if (signal > 0 && signal < NSIG && wire::Delivery::Disposition_IsValid(disposition) &&
        task->second->deliveries.emplace(signal, disposition).second)
      task->second->news.put(news);
    return {};
  }
  if (message.has_activity()) {
    task->second->pass_on(message.activity());
    return {};
  }
  if (message.has_progress()) {
    const auto now = std::chrono::steady_clock::now();
    if (now < task->second->progress_due) return {};
    task->second->progress_due = now + Link::kProgressPeriod / 2;
    wire::ToHolder news;
    news.mutable_progress()->set_cpu_ns(message.progress().cpu_ns());
    news.mutable_progress()->set_waited_ns(message.progress().waited_ns());
    if (message.progress().has_outlived_signals())
      news.mutable_progress()->set_outlived_signals(message.progress().outlived_signals());
    news.mutable_progress()->set_bytes(link_.on_wire(message.progress().bytes()));
    task->second->news.put(news);
    return {};
  }
  if (message.has_outcome())
    message.mutable_outcome()->set_link_bytes(link_.on_wire(message.outcome().bytes()));
  task->second->end(message.has_outcome() ? message.outcome()
                                          : discarded(wire::SIZE, "it writes too much"));
  tasks_.erase(task);
  return {};
}

void NodeLink::answer(std::uint64_t number, const wire::Question& question) {
  const auto mount = servers_.mounts.find(question.path());
  if (!mount) {
    wire::Answer answer = files_.answer(id(), question);
    foresight_.follow(question, answer);
    return send_answer(number, question, std::move(answer));
  }
  if (question.path().size() >= PATH_MAX ||
      !servers_.questions.add(*mount, while_open([mount, number, question](NodeLink& link) {
        link.answer_on(*mount, number, question);
      })))
    send_answer(number, question, answer_with_error(EAGAIN));
}

void NodeLink::answer_on(ServedMounts::Id mount, std::uint64_t number,
                         const wire::Question& question) {
  wire::Answer answer = files_.answer(id(), question);
  send_answer(number, question, answer);
  if (answer.error() != 0 && answer.error() != ENOENT) return;
  // Guesses need no more of a large answer, and many may be waiting.
  if (question.kind() != wire::Question::NAME) {
    wire::Answer keyed;
    keyed.set_key(answer.key());
    answer = std::move(keyed);
  }
  servers_.guesses.add(mount, while_open([mount, question, answer](NodeLink& link) {
                         link.guess_on(mount, question, answer);
                       }));
}

void NodeLink::guess_on(ServedMounts::Id mount, const wire::Question& question,
                        const wire::Answer& answer) {
  std::unique_lock lock(mutex_);
  ServedForesight& served = served_[mount];
  if (!served.foresight)
    served.foresight.emplace(Foresight::Sources{files_, hints_, history_, servers_.mounts}, mount,
                             id(), std::bind_front(&NodeLink::send_foreseen, this));
  std::vector<UseHistory::Keys> unprepared;
  for (const auto& [number, task] : tasks_)
    if (number > served.last_prepared) unprepared.push_back(task->keys);
  served.last_prepared = last_number_;
  lock.unlock();
  for (const UseHistory::Keys& keys : unprepared) served.foresight->prepare(keys);
  served.foresight->follow(question, answer);
}

/// Work that waits for a dead server does not keep the link in memory.
MountThreads::Work NodeLink::while_open(std::function<void(NodeLink&)> work) {
  return [weak = weak_from_this(), work = std::move(work)] {
    const auto self = weak.lock();
    if (!self || !self->link_.is_open()) return;
    work(*self);
    if (!self->link_.is_open()) self->hints_.remove(self->id());
  };
}

void NodeLink::send_answer(std::uint64_t number, const wire::Question& question,
                           wire::Answer answer) {
  if (question.kind() == wire::Question::PART) answer.set_is_link_slow(link_.is_slow());
  wire::ToHost reply;
  *reply.mutable_answer() = std::move(answer);
  reply.set_number(number);
  link_.send(reply);
}

void NodeLink::send_foreseen(wire::ToHost message) {
  const std::lock_guard lock(mutex_);
  foresight_.drop_outdated(message);
  link_.send(message);
}

void NodeLink::tick() {
  const std::lock_guard lock(mutex_);
  send_stale();
  if (tasks_.empty() && (idle_ += Link::kHeartbeat) > kIdleLife) close("it has no tasks");
}

void NodeLink::send_hints() {
  const std::lock_guard lock(mutex_);
  if (!tasks_.empty()) send_stale();
}

void NodeLink::send_stale() {
  auto stale = hints_.take(id());
  if (!stale) return;
  wire::ToHost message;
  *message.mutable_stale() = *std::move(stale);
  link_.send(message);
}

}  // namespace drover::tasks

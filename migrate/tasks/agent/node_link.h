// The agent's link to the host on one node: answers its questions, and collects the logs of tasks.
//
// A dead file server must hold up only the tasks that use its files. So neither the link's thread
// nor a task's start touches a mount that has a server. Questions about such a mount are answered
// in its own threads. Prefetching there, also from the history, begins only once the mount has
// answered a question, and nobody waits for it.
#pragma once

#include <memory>
#include <set>

#include "migrate/tasks/agent/foresight.h"
#include "migrate/tasks/agent/mount_threads.h"
#include "migrate/tasks/link.h"

namespace drover::tasks {

/// A task that has been sent.
class SentTask {
 public:
  /// Of all logs that the agent holds.
  static constexpr std::uint64_t kMostBytesOfAll = 4 * kMostLogBytes;

  SentTask() = default;
  SentTask(const SentTask&) = delete;
  SentTask& operator=(const SentTask&) = delete;
  ~SentTask() { bytes_of_all_ -= bytes_; }

  /// False beyond a limit.
  bool add(wire::Log& piece);
  void pass_on(const wire::Activity& activity);
  void end(wire::Outcome outcome);

  std::uint64_t number = 0;
  UseHistory::Keys keys;
  wire::Log log;  ///< the link's until the outcome has come
  /// `leads_group` and each `delivery` at most once, `progress` at most twice a heartbeat,
  /// `activity` at most twice in kLeastActivityPause, and at last `ended`.
  Mailbox<wire::ToHolder> news;
  /// These belong to the link.
  bool leads_group = false;
  std::set<std::pair<int, int>> deliveries;  ///< each signal and disposition that was passed on
  std::chrono::steady_clock::time_point progress_due, activity_due;

 private:
  static inline std::atomic<std::uint64_t> bytes_of_all_ = 0;
  std::uint64_t bytes_ = 0, entries_ = 0;
};

class NodeLink : public std::enable_shared_from_this<NodeLink> {
 public:
  /// What all links of an agent share for the mounts that have a server.
  struct Servers {
    ServedMounts mounts;
    /// Beyond these limits a question gets an error, so its task runs at home.
    MountThreads questions{/*most_threads=*/8, /*most_waiting=*/4096};
    /// Beyond these a guess is left out.
    MountThreads guesses{/*most_threads=*/1, /*most_waiting=*/256};
  };

  /// Without tasks. The host is a guest on its node, and takes up room there.
  static constexpr std::chrono::seconds kIdleLife{10};

  /// `lender`: as in Hello.
  NodeLink(SecureChannel channel, const std::string& lender, const FileServer& files,
           ChangeHints& hints, UseHistory& history, Servers& servers);

  /// In a thread of its own, until the link ends. Its tasks are then discarded.
  void run();
  void close(const std::string& why) { link_.close(refusal(why)); }

  /// Null if the link has ended.
  std::shared_ptr<SentTask> start(const wire::AgentOrder& order);
  void pass_on(const SentTask& task, wire::ToHost message);
  void abandon(const SentTask& task);
  /// Tells the node what has changed.
  void send_hints();

 private:
  struct ServedForesight {
    std::optional<Foresight> foresight;
    std::uint64_t last_prepared = 0;  // the number of a task
  };

  Status take(ByteView bytes);
  void answer(std::uint64_t number, const wire::Question& question);
  void answer_on(ServedMounts::Id mount, std::uint64_t number, const wire::Question& question);
  void guess_on(ServedMounts::Id mount, const wire::Question& question, const wire::Answer& answer);
  MountThreads::Work while_open(std::function<void(NodeLink&)> work);
  void send_answer(std::uint64_t number, const wire::Question& question, wire::Answer answer);
  void send_foreseen(wire::ToHost message);
  void tick();
  void send_stale();
  ChangeHints::Node id() const { return reinterpret_cast<ChangeHints::Node>(this); }

  Link link_;
  const FileServer& files_;
  ChangeHints& hints_;
  UseHistory& history_;
  Servers& servers_;
  Foresight foresight_;  // for the mounts without a server
  std::mutex mutex_;     // for the rest
  std::map<ServedMounts::Id, ServedForesight> served_;
  std::map<std::uint64_t, std::shared_ptr<SentTask>> tasks_;
  std::uint64_t last_number_ = 0;
  std::chrono::seconds idle_{0};
};

}  // namespace drover::tasks

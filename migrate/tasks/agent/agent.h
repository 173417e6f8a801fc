// task-agent: sends the tasks of one user to nodes, serves their files, and commits them. It has
// that user's rights and no others.
#pragma once

#include "migrate/tasks/agent/inherited_streams.h"
#include "migrate/tasks/agent/node_link.h"
#include "migrate/tasks/threads.h"

namespace drover::tasks {

class Agent {
 public:
  /// Until taskd hangs up, and the commits that have begun are complete.
  void run(LocalSocket taskd);

 private:
  static constexpr std::size_t kMostHistories = 8;

  struct Node {
    std::timed_mutex connecting;
    std::shared_ptr<NodeLink> link;  // under nodes_mutex_
    std::optional<Error> error;      // of the last attempt to connect
    std::atomic<std::uint64_t> failures = 0;
  };
  struct Running {
    std::shared_ptr<NodeLink> link;
    std::shared_ptr<SentTask> task;
  };

  wire::Outcome serve(LocalSocket& holder, wire::AgentOrder& order, std::vector<OwnedFd> fds);
  Result<Running> send(LocalSocket& holder, const wire::AgentOrder& order);
  Result<std::shared_ptr<NodeLink>> connect(LocalSocket& holder);
  static wire::Outcome await_outcome(LocalSocket& holder, const Running& running);
  void check(const wire::Log& log, const InheritedStreams& streams, wire::Outcome& outcome);
  Status commit(const wire::Log& log, const InheritedStreams& streams, wire::Outcome& outcome);
  void send_hints(const std::vector<std::string>& stale_paths);
  void close_links(const std::string& node);

  ChangeHints hints_;
  FileServer files_{hints_};
  std::mutex nodes_mutex_;  // for the next two
  std::map<std::string, Node> nodes_;
  /// By AgentOrder::job_nodes: a node is sent only what a job that may use it has read.
  std::map<std::string, std::shared_ptr<QuestionHistory>> histories_;
  std::mutex commit_mutex_;  // for the user's files, and the next
  std::int64_t last_file_time_ns_ = 0;
  DetachedThreads tasks_, links_;
};

}  // namespace drover::tasks

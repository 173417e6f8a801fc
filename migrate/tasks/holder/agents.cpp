#include "migrate/tasks/holder/agents.h"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>

#include "common/durable_file.h"
#include "common/text.h"
#include "migrate/tasks/agent/local_files.h"
#include "migrate/tasks/agent/use_history.h"
#include "migrate/tasks/stamps.h"

namespace drover::tasks {

Result<LocalSocket> Agents::hand_over(const Description& task) {
  DROVER_TRY(const auto agent, socket_of(task.ids));
  DROVER_TRY(auto ends, LocalSocket::pair());
  std::vector<int> fds{ends.second.fd()};
  for (const OwnedFd& descriptor : task.descriptors) fds.push_back(descriptor.get());
  DROVER_CHECK(agent->send(encode_message(task.order), fds));
  return std::move(ends.first);
}

void Agents::close_links(const std::string& node) {
  wire::AgentOrder order;
  order.set_node(node);
  order.set_closes(true);
  const std::lock_guard lock(mutex_);
  std::erase_if(agents_, [&](const auto& agent) {
    return !agent.second.socket->send(encode_message(order), {}, kNoWait);
  });
}

void Agents::tend() {
  const std::lock_guard lock(mutex_);
  const auto oldest = std::chrono::steady_clock::now() - kLife;
  std::erase_if(agents_, [&](const auto& agent) { return agent.second.used < oldest; });
  std::erase_if(children_, [](pid_t pid) { return ::waitpid(pid, nullptr, WNOHANG) != 0; });
}

Result<std::shared_ptr<LocalSocket>> Agents::socket_of(const std::vector<id_t>& ids) {
  const std::lock_guard lock(mutex_);
  const auto known = agents_.find(ids);
  pollfd hang_up{known != agents_.end() ? known->second.socket->fd() : -1, 0, 0};
  if (known == agents_.end() || ::poll(&hang_up, 1, 0) != 0) {
    DROVER_TRY(LocalSocket socket, spawn(ids));
    agents_[ids].socket = std::make_shared<LocalSocket>(std::move(socket));
  }
  agents_[ids].used = std::chrono::steady_clock::now();
  return agents_[ids].socket;
}

Result<LocalSocket> Agents::spawn(const std::vector<id_t>& ids) {
  constexpr int kItsSocket = 3;
  DROVER_TRY(auto ends, LocalSocket::pair());
  std::vector<std::string> words{"task-agent"};
  for (const id_t id : ids) words.push_back(std::to_string(id));
  const std::string program =
      std::string(directory_of(link_target(AT_FDCWD, "/proc/self/exe"))) + "/" + words[0];
  const OwnedFd history = open_history(ids[0]);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, ends.second.fd(), kItsSocket);
  if (history) ::posix_spawn_file_actions_adddup2(&actions, history.get(), UseHistory::kDescriptor);
  ::posix_spawn_file_actions_addclosefrom_np(&actions,
                                             (history ? UseHistory::kDescriptor : kItsSocket) + 1);
  pid_t pid = 0;
  const int error =
      ::posix_spawn(&pid, program.c_str(), &actions, nullptr, exec_pointers(words).data(), environ);
  ::posix_spawn_file_actions_destroy(&actions);
  if (error != 0) return Error{error, program};
  children_.push_back(pid);
  return std::move(ends.first);
}

/// Not valid if that fails: the agent then remembers nothing beyond its life.
OwnedFd Agents::open_history(uid_t uid) const {
  const std::string directory = state_dir_ + "/task-uses";
  if (state_dir_.empty() || !make_private_directory(directory)) return {};
  return OwnedFd(::open((directory + "/" + std::to_string(uid)).c_str(),
                        O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, S_IRUSR | S_IWUSR));
}

}  // namespace drover::tasks

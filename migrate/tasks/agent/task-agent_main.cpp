// task-agent: serves the tasks of one user. Started by taskd, as root, with its socket as
// descriptor 3 and its user's history as 4; not by people.
#include <fcntl.h>
#include <grp.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <iostream>

#include "common/crash_report.h"
#include "common/log.h"
#include "common/text.h"
#include "common/version.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/heap_reuse.h"
#include "migrate/tasks/agent/agent.h"

int main(int argc, char** argv) {
  drover::report_crashes();
  using namespace drover;
  if (answer_version("task-agent", argc, argv)) return 0;
  std::vector<id_t> ids;
  for (int i = 1; i < argc; ++i)
    if (const auto id = parse_number<id_t>(argv[i])) ids.push_back(*id);
  if (argc < 3 || std::ssize(ids) != argc - 1) {
    std::cerr
        << "task-agent: internal program, started by taskd as: task-agent UID GID [GROUP...]\n";
    return 2;
  }
  constexpr int kHistory = tasks::UseHistory::kDescriptor;
  OwnedFd history(::fcntl(kHistory, F_GETFD) < 0 ? -1 : kHistory);
  log_init("task-agent", LogLevel::kInfo);
  use_few_arenas();
  block_outside_signals();  // a commit is not to be cut short
  ::umask(0);
  // In a personal cluster it is that user already, and may not call setgroups(2).
  std::vector<gid_t> groups(std::max(::getgroups(0, nullptr), 0));
  const bool has_groups = ::getgroups(static_cast<int>(groups.size()), groups.data()) >= 0 &&
                          std::ranges::equal(groups, std::span(ids).subspan(2));
  if (::chdir("/") < 0 || (!has_groups && ::setgroups(ids.size() - 2, ids.data() + 2) < 0) ||
      ::setresgid(ids[1], ids[1], ids[1]) < 0 || ::setresuid(ids[0], ids[0], ids[0]) < 0 ||
      !confine_self()) {
    log_error("{}", errno_error("cannot become the job's user").message());
    return 1;
  }
  constexpr int kTaskd = 3;
  tasks::Agent agent(std::move(history));
  agent.run(LocalSocket(OwnedFd(kTaskd)));
  // A thread may still be waiting for a file server, and would then use the agent.
  std::quick_exit(0);
}

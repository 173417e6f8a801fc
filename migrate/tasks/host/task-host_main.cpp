// task-host: runs the tasks of one user of another node. Started by migrated, as root, with its
// socket as descriptor 3; not by people. The first process is the launcher, its child the server.
#include <csignal>
#include <iostream>

#include "common/crash_report.h"
#include "common/log.h"
#include "common/version.h"
#include "migrate/contentd/cache_server.h"
#include "migrate/heap_reuse.h"
#include "migrate/order.pb.h"
#include "migrate/tasks/host/server_filter.h"
#include "migrate/tasks/host/task_host.h"
#include "migrate/tasks/sandbox/home_processor.h"

namespace drover::tasks {
namespace {

constexpr int kControl = 3;

Status run_server(Launcher launcher) {
  LocalSocket control{OwnedFd(kControl)};
  std::vector<OwnedFd> fds;
  const auto order = receive_local<order::GuestOrder>(control, &fds);
  if (!order || !order->has_host_body() || fds.empty()) return {};
  const order::HostBody& body = order->host_body();
  const TaskIds ids{body.outer_uid(), body.job_uid(), body.job_gid()};
  DROVER_CHECK(launcher.set_ids(ids));
  DROVER_CHECK(confine_server());

  DROVER_TRY(const CpuidTable at_home, CpuidTable::decode(as_bytes(body.cpuid())));
  std::optional<CacheClient> cache;
  if (fds.size() > 2) cache.emplace(LocalSocket(std::move(fds[2])));
  DROVER_TRY(auto channel, Link::handshake(std::move(fds[0]), ChannelRole::kAcceptor, body.key()));
  TaskHost host(std::move(channel), ControlLine(std::move(control)), launcher, ids,
                is_same_processor(at_home, CpuidTable::own()) ? "" : body.cpuid(),
                cache ? &*cache : nullptr);
  const Error end = host.run();
  if (end.kind == ErrorKind::kMalformed) log_warn("{}: {}", body.home(), end.message());
  ::_exit(0);
}

// The server forks off before it has a key: the inits of tasks are copies of the launcher.
Status run_host(const std::string& root) {
  DROVER_CHECK(enter_host_root(root));
  DROVER_TRY(auto ends, LocalSocket::pair());
  const pid_t server = ::fork();
  if (server < 0) return errno_error("fork");
  (server == 0 ? ends.first : ends.second).release();
  if (server == 0) return run_server(Launcher(std::move(ends.second)));
  ::close(kControl);
  return run_launcher(std::move(ends.first));
}

}  // namespace
}  // namespace drover::tasks

int main(int argc, char** argv) {
  drover::report_crashes();
  if (drover::answer_version("task-host", argc, argv)) return 0;
  if (argc != 2) {
    std::cerr << "task-host: internal program, started by migrated as: task-host DIRECTORY\n";
    return 2;
  }
  drover::log_init("task-host", drover::LogLevel::kInfo);
  drover::use_few_arenas();
  tzset();  // its log has the node's time, whose zone is in a file
  ::signal(SIGPIPE, SIG_IGN);
  const drover::Status ran = drover::tasks::run_host(argv[1]);
  if (!ran) drover::log_warn("{}", ran.error().message());
  return ran ? 0 : 1;
}

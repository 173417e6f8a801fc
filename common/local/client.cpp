#include "common/local/client.h"

#include <sys/prctl.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <mutex>
#include <set>

#include "common/local/client_warnings.h"
#include "common/local/messages.h"
#include "common/local/sweep_socket.h"
#include "common/personal_files.h"
#include "common/reason.h"

namespace drover {
namespace {

std::atomic<bool> warnings_silenced = false;

void print_warning_once(const std::string& warning) {
  static std::mutex mutex;
  static std::set<std::string> printed;
  if (warnings_silenced) return;
  const std::lock_guard lock(mutex);
  if (printed.insert(warning).second)
    std::fprintf(stderr, "%s: warning: %s\n", program_invocation_short_name, warning.c_str());
}

}  // namespace

void silence_local_warnings() { warnings_silenced = true; }

std::string local_socket_path(const std::string& run_dir, const std::string& daemon) {
  return run_dir + "/" + daemon + ".sock";
}

std::string status_socket_path(const std::string& run_dir) { return run_dir + "/status.sock"; }

Error reply_error(const local::Reply& reply) {
  return {0, reply.error(), error_kind_numbered(reply.error_kind()),
          reason_named(reply.error_code())};
}

Result<LocalClient> LocalClient::connect(const std::string& run_dir, const std::string& daemon) {
  return connect_at(local_socket_path(run_dir, daemon), daemon);
}

Result<LocalClient> LocalClient::connect_to_sweep(pid_t pid) {
  auto socket = LocalSocket::connect_at_once(sweep_socket_name(pid));
  const auto peer = socket ? socket->peer() : socket.error();
  if (!peer || peer->pid != pid) return process_gone("not a running mosrun -S");
  if (::geteuid() != 0 && ::geteuid() != peer->uid)
    return denied("only its owner and root can steer a sweep");
  return LocalClient(*std::move(socket), "mosrun");
}

Result<LocalClient> LocalClient::connect_at(const std::string& path, const std::string& daemon) {
  auto socket = LocalSocket::connect(path);
  const bool absent =
      !socket && (socket.error().code == ENOENT || socket.error().code == ECONNREFUSED);
  if (absent && ::geteuid() != 0 && path.starts_with("/run/drover/") && !has_installed_node())
    return no_cluster();
  if (absent)
    return unreachable("cannot reach " + daemon + ", which is not running: systemctl start " +
                       daemon);
  if (!socket) return socket.error().within("cannot reach " + daemon);
  return LocalClient(*std::move(socket), daemon);
}

Result<LocalClient> LocalClient::connect_to_read(const std::string& run_dir,
                                                 const std::string& daemon) {
  return daemon == kMigrated ? connect_at(status_socket_path(run_dir), daemon)
                             : connect(run_dir, daemon);
}

Result<std::vector<local::Reply>> LocalClient::ask(const local::Request& request,
                                                   std::chrono::milliseconds patience) {
  lost_ = true;  // until it has said something
  DROVER_CHECK(socket_.send(encode_message(request)));
  std::vector<local::Reply> replies;
  do {
    auto packet = socket_.receive(patience);
    if (!packet) return packet.error().within("no reply from " + daemon_);
    if (!*packet) return unreachable(daemon_ + " closed the connection");
    lost_ = false;
    DROVER_TRY(auto reply,
               decode_message<local::Reply>((*packet)->data, ("reply from " + daemon_).c_str()));
    if (!reply.error().empty()) return reply_error(reply);
    if (!reply.warning().empty()) print_warning_once(reply.warning());
    replies.push_back(std::move(reply));
  } while (replies.back().more());
  return replies;
}

void LocalClient::allow_tracing() const {
  if (const auto daemon = socket_.peer(); daemon && daemon->uid != 0 && daemon->uid == ::geteuid())
    ::prctl(PR_SET_PTRACER, daemon->pid, 0, 0, 0);
}

Result<local::Reply> LocalClient::ask_one(const local::Request& request,
                                          std::chrono::milliseconds patience) {
  DROVER_TRY(auto replies, ask(request, patience));
  return std::move(replies.front());
}

}  // namespace drover

// The tools' side of a daemon's local socket.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "common/config.h"
#include "common/local/local.pb.h"
#include "common/local/socket.h"

namespace drover {

/// The daemons that answer on a local socket, by the names of their programs.
inline constexpr char kMigrated[] = "migrated";
inline constexpr char kLoadd[] = "loadd";

/// Where `daemon` listens.
std::string local_socket_path(const std::string& run_dir, const std::string& daemon);
/// Where migrated listens for the tools that only show its state. On migrated.sock they would wait
/// behind every job that is yet to start.
std::string status_socket_path(const std::string& run_dir);

/// Of a reply that has one.
Error reply_error(const local::Reply& reply);

/// One connection of a tool to a daemon of this node.
class LocalClient {
 public:
  /// Connects to the socket in `run_dir`.
  static Result<LocalClient> connect(const std::string& run_dir,
                                     const std::string& daemon = kMigrated);
  /// Connects a tool that changes nothing, and so may overtake those that connected earlier.
  static Result<LocalClient> connect_to_read(const std::string& run_dir,
                                             const std::string& daemon = kMigrated);

  /// Connects to the mosrun -S with that pid. ESRCH if there is none.
  static Result<LocalClient> connect_to_sweep(pid_t pid);

  /// Asks and gives the whole answer. What the daemon refuses is an error in its words; no
  /// answer within `patience` is one too.
  Result<std::vector<local::Reply>> ask(const local::Request& request,
                                        std::chrono::milliseconds patience = kPatience);
  /// The same for requests that have an answer of one message.
  Result<local::Reply> ask_one(const local::Request& request,
                               std::chrono::milliseconds patience = kPatience);

  /// Whether the last request failed because the daemon has gone, which may be starting anew, and
  /// not because it refused.
  bool lost() const { return lost_; }

  /// If the daemon is of a personal cluster, Yama lets it and its children trace the caller from
  /// now on (migrate/tracing_rights.h).
  void allow_tracing() const;

  static constexpr std::chrono::milliseconds kPatience{15000};

 private:
  static Result<LocalClient> connect_at(const std::string& path, const std::string& daemon);
  LocalClient(LocalSocket socket, std::string daemon)
      : socket_(std::move(socket)), daemon_(std::move(daemon)) {}
  LocalSocket socket_;
  std::string daemon_;
  bool lost_ = false;
};

}  // namespace drover

// A daemon's local socket, which every user of the machine may connect to: requests of tools, each
// with who asks (SO_PEERCRED), and their answers.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "common/event_loop.h"
#include "common/local/local.pb.h"
#include "common/local/socket.h"

namespace drover {

/// A request as it came from the socket, its fields checked for form.
Result<local::Request> parse_local_request(ByteView data);

class LocalServer {
 public:
  using Replies = std::vector<local::Reply>;
  /// Calls the first with the whole answer or an error, now or later, once.
  using Answer = std::function<void(Result<Replies>)>;
  using Asked = std::function<void(const PeerCredentials& who, const local::Request&, Answer)>;
  /// A connection that asked for something has closed.
  using Closed = std::function<void(const PeerCredentials& who)>;

  static Result<std::unique_ptr<LocalServer>> open(EventLoop& loop, const std::string& path,
                                                   Asked asked, Closed closed);
  /// Takes connections at `path` as well. They do not wait behind those at another path, and count
  /// against the same limits.
  Status listen(const std::string& path);

  /// So many connections there may be, and so many of one user who is not root. Those that wait in
  /// the queue do not count: it has limits of its own, and must not lock the tools out.
  static constexpr std::size_t kMostConnections = 2048;
  static constexpr std::size_t kMostOfOneUser = 256;
  /// Whether a user who has `own` of `all` connections may have one more. Nobody, root neither, may
  /// have more than there is left for the others: so they always find room.
  static bool has_room(uid_t uid, std::size_t own, std::size_t all);
  /// One that does not go on reading its answer for so long is not waited for.
  static constexpr std::chrono::seconds kReadPatience{5};

 private:
  struct Connection {
    Connection(LocalSocket s, PeerCredentials w) : socket(std::move(s)), who(w) {}
    LocalSocket socket;
    PeerCredentials who;
    EventLoop::Hold watch;            // before the socket goes
    std::deque<local::Reply> unsent;  // of the answer, for want of room in the socket
    EventLoop::Hold patience;         // with who is to read it
    bool counted = false;
  };

  struct Entrance {
    LocalListener listener;
    EventLoop::Hold watch;  // before the listener goes
  };

  LocalServer(EventLoop& loop, Asked asked, Closed closed)
      : loop_(loop), asked_(std::move(asked)), closed_(std::move(closed)) {}
  /// One per turn of the loop, so a burst of jobs starts only as fast as the daemon can move them.
  /// Accepted all at once, 150 jobs that were to run elsewhere took four times the memory at home.
  void accept_one(LocalListener& listener);
  void read(std::uint64_t id);
  void answer(std::uint64_t id, Result<Replies> replies);
  void send_unsent(std::uint64_t id);
  void close(std::uint64_t id);
  void count(Connection& connection, bool counts);

  EventLoop& loop_;
  Asked asked_;
  Closed closed_;
  std::deque<Entrance> entrances_;
  std::map<std::uint64_t, std::unique_ptr<Connection>> connections_;
  std::map<uid_t, std::size_t> counted_;  // connections, by user
  std::size_t all_counted_ = 0;
  std::uint64_t next_ = 1;
};

}  // namespace drover

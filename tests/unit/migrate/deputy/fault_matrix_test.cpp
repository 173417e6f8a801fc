// The cells of docs/fault-matrix.md that a deputy's states decide, with the real deputy and a real
// process. Each runs in a process of its own: faults, signals and children are a whole program's.
#include <arpa/inet.h>
#include <fcntl.h>
#include <gtest/gtest.h>

#include <fstream>
#include <future>
#include <set>
#include <sstream>

#include "common/local/messages.h"
#include "migrate/deputy/states/deputy.h"
#include "tests/unit/migrate/deputy/scripted_cluster.h"
#include "tests/unit/traced_child.h"

namespace drover::fault_matrix_test {

struct Cell {
  std::string move;
  std::string step;
  std::string action;
  bool keeps_memory = false;
  std::string outcomes;  ///< a regular expression
};

void PrintTo(const Cell& cell, std::ostream* out) {
  *out << cell.move << '-' << cell.step << '-' << cell.action << (cell.keeps_memory ? "-kept" : "");
}

/// The others are decided by the kernel, migrated, the sender of an image, or between supervisors.
bool is_decided_by_states(const Cell& cell) {
  static const std::set<std::string> kScripted = {
      "guest.image.loaded",  "guest.image.ready-sent", "guest.image.committed",
      "guest.image.running", "guest.leave.prepared",   "guest.leave.asked",
      "guest.leave.frozen",  "guest.leave.image-sent"};
  const bool cuts = cell.action == "cut";
  if (cuts && cell.step == "deputy.outbound.connected") return false;
  if (cuts && cell.move == "hop" && cell.step.starts_with("guest.leave.")) return false;
  return cell.step.starts_with("deputy.") ? cell.action != "kill" : kScripted.contains(cell.step);
}

std::vector<Cell> documented_cells() {
  std::vector<Cell> cells;
  std::ifstream page(DROVER_SOURCE_DIR "/docs/fault-matrix.md");
  for (std::string line; std::getline(page, line);) {
    if (!line.starts_with("| ")) continue;
    const std::size_t colon = line.find(':');  // between move and step, with --keep-memory
    if (colon != std::string::npos) line.replace(colon, 1, " |");
    std::vector<std::string> row;
    std::istringstream fields(line.substr(1));
    for (std::string field; std::getline(fields, field, '|');) {
      if (const auto at = field.find(" or "); at != std::string::npos) field.replace(at, 4, "|");
      // This deputy has no spool.
      if (const auto at = field.find("recovered"); at != std::string::npos)
        field.replace(at, 9, "lost");
      row.push_back(field.substr(1, field.size() - 2));
    }
    if (row.size() != 5) continue;
    std::size_t column = 2;
    for (const char* action : {"fail", "kill", "cut"}) {
      const Cell cell{row[0], row[1], action, colon != std::string::npos, row[column++]};
      if (cell.outcomes != "-" && is_decided_by_states(cell)) cells.push_back(cell);
    }
  }
  return cells;
}

[[noreturn]] void conclude(const std::string& outcome) {
  dprintf(STDERR_FILENO, "outcome: %s\n", outcome.c_str());
  _exit(0);
}

void require(bool holds, const std::string& what) {
  if (!holds) conclude("it is not true that " + what);
}

std::pair<OwnedFd, OwnedFd> loopback_connection() {
  sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
  auto* const any = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  const OwnedFd listener(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  OwnedFd dialled(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  require(bind(listener.get(), any, size) == 0 && listen(listener.get(), 1) == 0 &&
              getsockname(listener.get(), any, &size) == 0 &&
              connect(dialled.get(), any, size) == 0,
          "loopback works");
  return {std::move(dialled), OwnedFd(accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC))};
}

/// Plays migrated. The job is cat(1), which ends when we do.
class Trial {
 public:
  explicit Trial(Cell cell) : cell_(std::move(cell)) {
    if (cell_.action == "fail") setenv("DROVER_FAULT", (cell_.step + ":fail").c_str(), 1);
    require(job_echoes(), "the job starts");
    job_.await_sleep();
    follow_log();
    sigset_t all;  // they are the deputy's
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, nullptr);
    deputy_ = std::async(std::launch::async, [this] {
      Deputy::Node home{"n0", KnownDigests(OwnedFd()), OrderTable(OwnedFd()),
                        DebugFollower(OwnedFd())};
      return Deputy(std::move(control_.second), std::move(home), cluster_).run();
    });
  }

  std::string outcome() {
    armed_ = cell_.move == "out";
    move_out();
    if (!armed_.exchange(true)) {
      require(last_move_.ok(), "it leaves");
      cell_.move == "home" ? recall() : hop();
    }
    // Long enough for a loss to be noticed.
    const auto settled_at = cluster_.now() + 2 * kLease;
    run_until([&] { return cluster_.now() > settled_at && !body_lost_; });
    require(hit_, "the step is reached");
    require(!cluster_.had_two_bodies(), "one body runs at a time");
    if (ended_) return how_it_ended();
    const bool moved = last_move_.ok();
    if (body_lost_ || cell_.move == (moved ? "home" : "out")) {
      require(is_done() && job_echoes(), "it runs at home");
    } else {
      const bool hopped = moved && cell_.move != "out";
      require(cluster_.settled([&](auto& a, auto& b) { return (hopped ? b : a).body_runs(); }),
              "it runs where the deputy has said");
    }
    return body_lost_ ? "goes on" : moved ? "moved" : "stays";
  }

 private:
  void move_out() {
    order::DeputyOrder order;
    order::Outbound& out = *order.mutable_outbound();
    name_target(out, 1);
    out.set_job("00112233445566778899aabbccddeeff");
    out.set_pid(job_.pid());
    out.set_root_allowed(true);
    out.set_keep_memory(cell_.keeps_memory);
    move_to_node(order);
  }

  void hop() {
    order::DeputyOrder order;
    name_target(*order.mutable_hop(), 2);
    order.mutable_hop()->set_source_ticket(std::string(HopOrder().ticket.size(), 't'));
    move_to_node(order);
  }

  void recall() {
    order::DeputyOrder order;
    order.mutable_recall()->set_pre_copy_from(1);
    require(control_.first.send(encode_message(order)).ok(), "the order is sent");
    await_move();
  }

  template <class Order>
  static void name_target(Order& order, int number) {
    order.set_target("n" + std::to_string(number));
    order.set_epoch(number);
    order.set_key(to_field(ChannelKey{}));
    order.set_protocol(kNewestProtocol);
  }

  void move_to_node(const order::DeputyOrder& order) {
    auto ends = loopback_connection();
    std::vector<int> fds = {ends.first.get()};
    if (order.has_outbound()) fds.push_back(control_.first.fd());
    require(control_.first.send(encode_message(order), fds).ok(), "the order is sent");
    ends.first.reset();
    auto home =
        SecureChannel::open(std::move(ends.second), ChannelRole::kAcceptor, {}, kHandshakePatience);
    require(home.ok(), "the deputy connects");
    home->send_without_waiting();
    cluster_.settled([&](auto& a, auto& b) { (order.has_hop() ? b : a).serve(*std::move(home)); });
    await_move();
  }

  void await_move() {
    last_move_.Clear();
    run_until([this] { return !last_move_.to().empty(); });
  }

  /// Or until the deputy is done, which it is only when all its reports have been read.
  void run_until(const std::function<bool()>& condition) {
    const auto hangs_at = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    while (!condition() && !is_done()) {
      require(std::chrono::steady_clock::now() < hangs_at, "the deputy gets on");
      cluster_.settled([](auto&, auto&) {});
      for (auto packet = control_.first.receive(LinkClock::Millis(1)); packet && *packet;
           packet = control_.first.receive(kNoWait)) {
        const auto event = decode_message<order::DeputyEvent>((*packet)->data, "event");
        if (event->has_move_ended()) last_move_ = event->move_ended();
        if (event->has_ended()) ended_ = event->ended();
        if (event->has_body_lost()) body_lost_ = true;
      }
    }
  }

  bool is_done() const { return deputy_.wait_for(kNoWait) == std::future_status::ready; }

  bool job_echoes() {
    require(stdio_.first.send(as_bytes(std::string("echo"))).ok(), "the job has its input");
    return next_words(stdio_.first) == "echo";
  }

  std::string how_it_ended() {
    require(ended_->wait_status() == SIGKILL, "it is killed");
    require(next_words(errors_.first).find("which is lost") != std::string::npos,
            "its user is told");
    return "lost";
  }

  static std::string next_words(LocalSocket& socket) {
    const auto packet = socket.receive(std::chrono::seconds(30));
    return packet && *packet ? to_field((*packet)->data) : "";
  }

  bool on_supervisor_step(ScriptedSupervisor& supervisor, std::string_view step) {
    if (!armed_ || step != cell_.step) return true;
    hit_ = true;
    if (cell_.action == "kill") supervisor.die();
    if (cell_.action == "cut") supervisor.cut();
    return cell_.action == "cut";
  }

  /// The deputy stands still at each line that it logs, as at a fault point with a delay.
  void follow_log() {
    const auto take = [](void* trial, const char* text, std::size_t size) {
      const ssize_t written = write(STDERR_FILENO, text, size);
      static_cast<Trial*>(trial)->on_log_line({text, size});
      return written;
    };
    stderr = fopencookie(this, "w", {nullptr, take, nullptr, nullptr});
    log_init("deputy", LogLevel::kDebug);
  }

  void on_log_line(std::string_view line) {
    require(line.find("unexpected change") == std::string::npos, "each transition is allowed");
    cluster_.settled([&](auto& a, auto& b) {
      if (line.ends_with("-> home\n")) require(!a.body_runs() && !b.body_runs(), "P runs alone");
      if (!line.ends_with("step " + cell_.step + "\n")) return;
      hit_ = true;
      if (cell_.action == "cut") (cell_.move == "hop" ? b : a).cut();
    });
  }

  using Sockets = std::pair<LocalSocket, LocalSocket>;  // ours first

  Cell cell_;
  Sockets control_ = *LocalSocket::pair();
  Sockets stdio_ = *LocalSocket::pair();
  Sockets errors_ = *LocalSocket::pair();
  TracedChild job_{[this] {
    fcntl(stdio_.second.fd(), F_SETFL, 0);
    dup2(stdio_.second.fd(), STDIN_FILENO);
    dup2(stdio_.second.fd(), STDOUT_FILENO);
    dup2(errors_.second.fd(), STDERR_FILENO);
    setenv("LC_ALL", "C", 1);  // or all of /proc is searched for writers of its locale
    return execlp("cat", "cat", nullptr);
  }};
  ScriptedCluster cluster_{[this](auto& one, auto step) { return on_supervisor_step(one, step); }};
  std::future<int> deputy_;
  std::atomic<bool> armed_ = false;
  std::atomic<bool> hit_ = false;
  order::MoveEnded last_move_;
  std::optional<order::Ended> ended_;
  bool body_lost_ = false;
};

class FaultMatrix : public testing::TestWithParam<Cell> {};

TEST_P(FaultMatrix, EndsAsDocumented) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");  // a new program, which has not logged yet
  EXPECT_EXIT(conclude(Trial(GetParam()).outcome()), testing::ExitedWithCode(0),
              "outcome: (" + GetParam().outcomes + ")\n");
}

INSTANTIATE_TEST_SUITE_P(Deputy, FaultMatrix, testing::ValuesIn(documented_cells()));

}  // namespace drover::fault_matrix_test

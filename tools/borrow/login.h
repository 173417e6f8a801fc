// Home's end of one ssh, srun or other command, and the hosts that it has reached: one for each of
// its tasks.
#pragma once

#include <set>

#include "common/process/pidfd.h"
#include "tools/borrow/borrow.pb.h"
#include "tools/borrow/frame_stream.h"
#include "tools/borrow/relay.h"

namespace drover::borrow {

class Login {
 public:
  /// For the other tasks to begin, once the first has.
  static constexpr std::chrono::seconds kTasksBeginWithin{10};
  static constexpr std::size_t kMostTasks = 4096;

  struct Host {
    enum class State : std::uint8_t { kUnpacking, kAdmitted, kUp, kLent, kGone };
    State state = State::kUnpacking;
    std::string node;
    EventLoop::Clock::time_point up_since;
    bool is_present() const { return state != State::kUnpacking && state != State::kGone; }
  };

  /// What a login needs of its home. None of these may destroy it.
  struct Home {
    std::string script;  ///< bootstrap.h
    std::chrono::seconds lease;
    std::function<Result<std::shared_ptr<const std::string>>()> pack;
    /// For the frame kHello. Gives the node's name.
    std::function<Result<std::string>(Login&, const Frame&)> admit;
    std::function<void(const std::string& node)> departed;
    Relay::Connect connect;
    std::function<void(wire::News)> tell;
    /// The state of a host has changed, or the login has ended.
    std::function<void()> changed;
  };

  static Result<std::unique_ptr<Login>> open(EventLoop& loop, wire::Login order, OwnedFd stream,
                                             OwnedFd errors, Home home);
  Login(const Login&) = delete;
  Login& operator=(const Login&) = delete;
  /// Terminates the command.
  ~Login();

  const wire::Login& order() const { return order_; }
  std::map<int, Host>& hosts() { return hosts_; }
  bool is_settled() const { return is_settled_; }
  bool has_ended() const { return has_ended_; }
  /// Null if connections cannot go through it.
  Relay* relay() { return relay_ ? &*relay_ : nullptr; }

  /// Only if one of its hosts is a member: a shell would take the frame for a part of the pack.
  void send_to_all(const Frame& frame);
  void send(const Frame& frame) { stream_->send(frame); }
  void note_lent(Host& host, const std::string& offer, const std::string& warning);
  void dismiss(int task, const std::string& why);
  /// Asks its hosts to end. If it has none yet, it ends at once.
  void release();

 private:
  Login(EventLoop& loop, wire::Login order, OwnedFd errors, Home home)
      : loop_(loop), order_(std::move(order)), errors_(std::move(errors)), home_(std::move(home)) {}
  bool has_members() const;
  void take(const Frame& frame);
  void take_shell(const Frame& frame);
  void send_pack();
  void take_hello(const Frame& frame, Host& host);
  void note_gone(Host& host, const std::string& why);
  void read_errors();
  void end(const std::string& why);
  void settle_if_done();
  void tell(wire::News::Kind kind, const std::string& node, const std::string& text);

  EventLoop& loop_;
  wire::Login order_;
  Pidfd command_;
  OwnedFd errors_;
  std::string said_;  // the end of its errors
  Home home_;
  std::unique_ptr<FrameStream> stream_;
  std::optional<Relay> relay_;
  std::map<int, Host> hosts_;
  std::size_t tasks_ = 0;
  bool lacks_pack_ = false, has_sent_pack_ = false;
  bool is_settled_ = false, is_released_ = false, has_ended_ = false;
  EventLoop::Hold errors_watch_, pack_timer_, end_timer_;
};

}  // namespace drover::borrow

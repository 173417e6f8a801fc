// The deputy: the program at home that holds a process which is away, executes its calls there
// and moves it on or home.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>

#include "common/net/secure_channel.h"
#include "migrate/control_line.h"
#include "migrate/debug_switch.h"
#include "migrate/deputy/departure/outbound.h"
#include "migrate/deputy/files/digested_files.h"
#include "migrate/deputy/homecoming/home_room.h"
#include "migrate/deputy/homecoming/homecoming.h"
#include "migrate/deputy/homecoming/image_bounds.h"
#include "migrate/deputy/homecoming/memory_wait.h"
#include "migrate/deputy/hop.h"
#include "migrate/deputy/memory/kept_process.h"
#include "migrate/deputy/serving_niceness.h"
#include "migrate/lease.h"
#include "migrate/move_reason.h"
#include "migrate/move_trace.h"
#include "migrate/order.pb.h"
#include "remote-syscall/home/server.h"

namespace drover {

class Deputy {
 public:
  /// `control` is the socket to migrated.
  Deputy(LocalSocket control, std::string home_node, KnownDigests digests, OrderTable orders,
         DebugFollower debug)
      : control_(std::move(control)),
        digests_(std::move(digests)),
        orders_(std::move(orders)),
        debug_(std::move(debug)),
        home_node_(std::move(home_node)) {}

  /// Serves until the process is home again or has ended. The value is the exit status.
  int run();

 private:
  /// As in the protocol's model (docs/protocol.md, "States"), as far as it matters here.
  enum class State : std::uint8_t {
    kOutbound,  ///< the process is about to leave, and is at home if that fails
    kServe,
    kPreCopyHome,  ///< serves, and takes pages that come home
    kPreCopyHop,   ///< serves, while the source sends what it can to the target
    kTakeImage,    ///< has recalled the body
    kAwaitHop,     ///< has told the source to stop the body
    kAwaitAnswer,  ///< the move has failed; the body goes on once its guest has answered
    kBodyLost,     ///< P waits for the end of its body, to go on from where it left
    kHome,         ///< P runs there again
    kOver,         ///< P has ended
    kLost,         ///< its body was lost, and P has been ended
  };

  /// The only function that changes the state.
  void change_state(State next);
  static bool may_change(State from, State to);
  static std::string_view state_name(State state);
  /// Of the body that is served; a hop has the epoch of its order.
  MoveTrace trace() const { return {job_, epoch_}; }

  /// Nothing is left to be done.
  bool done() const { return state_ >= State::kHome; }
  bool is_pre_copying() const {
    return state_ == State::kPreCopyHome || state_ == State::kPreCopyHop;
  }
  bool serves() const { return state_ == State::kServe || is_pre_copying(); }
  void as_tracer(const std::function<void()>& work);
  int hold();
  Result<std::optional<Packet>> await_first_order();
  void await_last_words_heard() const;
  Status begin(const order::Outbound& order, OwnedFd socket);
  Status prepare_channel();
  Status on_outbound_progress(const TransferFigures& figures);
  void serve();
  Status take_turn();
  void on_failure(const Error& why);
  Status take_serving_turn();
  Status serve_body_frames();
  Status on_body_frame(Frame frame);
  void take_order();
  bool take_note(const order::DeputyOrder& order);
  std::optional<Packet> next_order();
  void on_order();
  void on_event(const HomeEvent& event);
  void on_end(const HomeEvent& event);
  Status beat();
  Status say_alive();
  Status check_silence(std::chrono::milliseconds limit) const;
  bool silent() const { return !check_silence(kLease); }
  bool cut_off() const;
  std::uint32_t lease_left_ms() const;
  void report_silence();
  void report_stop(bool stopped);
  Commit commit() const { return {static_cast<std::uint32_t>(lease_.count())}; }
  std::chrono::milliseconds longest_wait() const;
  Status wait_for_anything(int children);

  void commit_home(std::function<void()> once_free);
  void dismiss_guest();

  // Of a move home or to another node (deputy_moves.cpp).
  void begin_move();
  Status take_pre_copy_turn();
  Status send_prepare(const PrepareOrder& order);
  void unprepare();
  bool is_of_pre_copy(const Frame& frame) const;
  Status on_pre_copy_frame(Frame frame);
  Status order_to_leave(FrameType order, ByteView payload);
  bool notices_end_event();
  void fail_move(const Error& why);
  Status take_answer_turn();
  void serve_again();
  bool is_answer(const Frame& frame);
  Result<std::optional<Frame>> receive_during_move();
  void come_home(const MoveReason& reason, std::uint64_t pre_copy_from = 0);
  Status tend_memory_wait();
  Status on_progress(const Frame& frame);
  void begin_homecoming();
  Status prepare_homecoming();
  Status recall();
  Status take_image_turn();
  Status finish_homecoming();
  void executed(const std::string& call);
  void hop(const order::Hop& order, OwnedFd socket);
  Status prepare_hop();
  Status take_hop_turn();
  Result<bool> serve_source(std::optional<Error>& refused);
  Status commit_hop();

  // Calls of its own in P (borrowed_thread.cpp).
  Status borrow_thread(const std::function<Status(Injection&)>& use);
  void drop_leftovers();

  // Of a process whose memory is kept (lost_body.cpp).
  void keep();
  Status drop_kept();
  Status check_killed_there(const Frame& frame) const;
  void begin_to_restore(const Error& why, bool listens);
  Status take_lost_turn();
  void discard_body();
  bool is_over_at_home();
  bool notices_end();
  void refuse_orders(const Error& why);
  void report_body_lost(const Error& why, std::chrono::milliseconds wait);

  // Of a process whose control group is frozen (frozen_job.cpp).
  /// What a wait for the thaw does if the body is lost meanwhile.
  enum class IfLost : std::uint8_t { kReturn, kWait };
  Status wait_while_frozen(IfLost if_lost);
  static Error frozen_refusal();
  bool body_runs() const;
  Status continue_body();
  Status keep_frozen_body(std::uint64_t& room);
  void put_aside(Frame frame, std::uint64_t& room);
  /// The guest's next frame, if there is one: first those that were put aside during a freeze.
  Result<std::optional<Frame>> receive_from_guest();

  // What others see of its memory (shown_memory.cpp).
  Status pause_view();
  Status drop_image();
  Status tend_view();

  // The files that it maps while away (mapped_files.cpp).
  Status on_frame_of_files(const Frame& frame);
  Status tidy_held_files();
  void stay_in_touch();

  void keep_source_during_handshake();
  Result<SecureChannel> open_channel(OwnedFd socket, const std::string& key, std::uint64_t epoch,
                                     std::uint32_t protocol);
  void report_move(const std::string& from, const std::string& to, const Status& outcome,
                   const MoveReason& reason);
  std::string reason_of(const Error& why) const;
  order::DeputyEvent counters() const;
  void report_standing();
  void report_progress();
  void report_ended(int wait_status, const std::string& message);
  void over(int wait_status);
  void lost(const Error& seen);
  void end_as_lost(const Error& why);
  bool await_end_of_job();
  std::optional<Error> unread_failure();
  std::optional<int> await_end() const;
  void tell_user(const std::string& text) const;

  ControlLine control_;
  KnownDigests digests_;
  DigestedFiles settled_{digests_};
  OrderTable orders_;  // until the process is away
  DebugFollower debug_;
  pid_t pid_ = -1;
  State state_ = State::kOutbound;
  bool busy_ = false;                    // with more that can be done at once
  bool guest_has_more_ = true;           // than has been received, as far as we know
  bool child_signalled_ = true;          // a SIGCHLD has been taken, and no look at P since
  bool view_has_faults_ = true;          // to be read, as far as we know
  bool answer_due_ = false;              // of a guest that was told to leave
  std::optional<ImageBounds> bounds_;    // of what it sends until then
  bool told_to_leave_ = false;           // the guest was, and has not been told to go on
  const Outbound* leaving_ = nullptr;    // the move out, while it is made
  std::optional<EarlyStop> early_stop_;  // until then
  std::deque<Frame> put_aside_;
  bool pages_dropped_ = false;  // of the image that is coming home: there was no room for them
  std::chrono::steady_clock::time_point freeze_checked_;
  std::chrono::steady_clock::time_point drop_failed_at_;  // of P's leftovers
  std::string home_node_;
  std::string job_;
  std::string where_;
  std::uint64_t epoch_ = 0;
  bool ends_with_job_ = false;                // order::Outbound
  std::chrono::milliseconds lease_ = kLease;  // of the body, and what we wait for it ourselves
  bool said_silent_ = false;
  bool said_stopped_ = false;
  std::optional<MoveReason>
      postponed_;  // why it is to come home once its guest is heard, and it fits
  std::deque<Packet> waiting_orders_;  // that came while a guest was leaving
  std::optional<SecureChannel> channel_;
  std::unique_ptr<AwayProcess> process_;
  std::optional<HomeServer> server_;
  std::optional<KeptProcess> kept_;
  HomeRoom room_;
  MemoryWait memory_wait_;
  struct BodyLost {
    Error why;
    std::chrono::steady_clock::time_point ended_by;  // nothing of it can run any more then
    bool is_held = false;                            // all threads of P are stopped
  };
  std::optional<BodyLost> body_lost_;

  // Of the move that is under way.
  std::optional<Homecoming> homecoming_;
  std::optional<Hop> hop_;
  MoveReason why_home_ = MoveReason::asked();
  std::optional<MoveReason> needs_home_;  // has turned up meanwhile
  std::uint64_t pre_copy_from_ = 0;       // until the guest has been told
  bool guest_prepares_ = false;
  bool prepared_ = false;
  bool hurried_ = false;
  std::optional<Error> cancelled_;
  int unprepares_due_ = 0;  // answers, also of earlier moves
  std::optional<std::chrono::steady_clock::time_point> children_awaited_until_;
  std::optional<Precedence> precedence_;  // from the recall on
  std::chrono::steady_clock::time_point paused_at_;
  std::chrono::steady_clock::time_point progress_reported_;
  std::chrono::steady_clock::time_point orders_checked_;
  Status hollow_;  // after a failure: whether P is as it was before
  bool again_without_pre_copy_ = false;
  PageSet split_huge_pages_;  // by a pre-copy from home that has failed

  bool body_over_ = false;  // its guest has said so: nothing of it is left
  CallCounters counters_;
  std::uint64_t moves_ = 0;
  std::uint64_t failed_moves_ = 0;
  std::uint64_t remote_cpu_ns_ = 0;  // of the body, as its guests have said
  MoveFigures figures_;
  std::chrono::steady_clock::time_point move_began_;
  std::chrono::steady_clock::time_point left_;
  std::chrono::steady_clock::time_point heard_;
  std::chrono::steady_clock::time_point beaten_;
  ServingNiceness niceness_;
  /// What is done when P has been let go and is free: migrated may have it moved again at once.
  std::function<void()> once_free_;
};

}  // namespace drover

// Home's side of moves: from the order to its outcome, and the deputies that carry them out.
//
// A move to a node goes: peer link, PrepareBody, connection by ticket, order to the deputy,
// MoveEnded. Until the deputy has its order nothing has been done to the process; from then on
// the deputy answers for it. Every step has a time limit of its own.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/local/local.pb.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/jobs/jobs.h"
#include "migrate/migrated/moves/deputies.h"
#include "migrate/migrated/moves/eviction.h"
#include "migrate/migrated/node/drain_waiters.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/peers/data_port.h"
#include "migrate/migrated/peers/peers.h"
#include "migrate/migrated/peers/questions.h"
#include "migrate/migrated/programs/children.h"
#include "migrate/move_reason.h"
#include "migrate/move_trace.h"
#include "migrate/order.pb.h"

namespace drover {

/// As the target of a move: the job's home.
inline constexpr char kHomeTarget[] = "home";

struct MoveTiming {
  /// From home: the process has just executed its program. It is stopped first, while it has little
  /// memory.
  bool at_exec = false;
  /// As in a build: both nodes keep spare programs for the next moves.
  bool more_follow = false;
  /// From another node: it is not to run there any more, at the cost of that node's owner.
  bool at_once = false;
};

class Moves {
 public:
  using JobPtr = std::shared_ptr<Job>;
  using Done = std::function<void(Result<local::Migrated>)>;
  /// The job's deputy has gone: what waited for that may be done.
  using DeputyGone = std::function<void(const JobPtr&)>;

  Moves(NodeContext& context, Children& children, Dialler& dialler, Peers& peers, JobRegistry& jobs,
        DeputyGone deputy_gone);

  /// To be set before the loop runs.
  void use_bus(Questions& questions) { questions_ = &questions; }
  void use_journal(Journal& journal) { journal_ = &journal; }
  /// `is_wanted_home`: a checkpoint of the process's job is under way. `end_job`: a process of a
  /// job with --on-loss=restart is lost.
  struct CheckpointHooks {
    std::function<bool(const Job&)> is_wanted_home;
    std::function<void(const Job&)> end_job;
  };
  void use_checkpoints(CheckpointHooks hooks) { checkpoints_ = std::move(hooks); }

  /// Moves the job's process to `target`, a node or "home". `done` is called once, when the move
  /// has ended; what it gives on failure is also kept as the job's last refusal.
  void migrate(const JobPtr& job, const std::string& target, const MoveReason& reason, Done done,
               MoveTiming timing = {});

  /// The job's move fails, unless it has gone too far.
  void cancel(const Job& job);
  /// Of the job's move, once its deputy has told.
  std::optional<local::MoveProgress> progress(const Job& job) const;

  /// Why the job's process cannot move now, in words; none if it can.
  std::vector<std::string> reasons(const Job& job) const;

  bool has_deputy(const std::string& job) const { return deputies_.present(job); }

  /// Takes up a job of the life before: finds its deputy, which says how things stand, or what
  /// has become of its process.
  void resume(const JobPtr& job);

  /// The node is not to have any job of ours: moves to it that have not begun fail, what is there
  /// or on its way comes home.
  void distrust(const std::string& node);

  /// `node`, which has a body of the job, sends its guests away: the job comes home, or goes to
  /// another node if it does not fit here. The node is told so, or why not. `pause`: as in
  /// TakeBack.
  void take_back(const JobPtr& job, const std::string& node, bool pause);
  /// What the job's node reports.
  void note_size(Job& job, const peer::BodyState& state);
  /// All jobs that are away, or on their way, come home.
  void call_home();
  /// Those that have not come need not any more.
  void end_call_home();
  /// The jobs that are not at home.
  Remaining away() const;

  /// A homecoming of these kinds that failed is tried again after this.
  static constexpr std::chrono::seconds kNextTry{5};
  /// A node that has not asked for so long does not want its guest gone any more.
  static constexpr std::chrono::seconds kTakeBackLife{4};

  /// Of a process of `mosrun -l -r NODE` that was forced home: why it is here, and when it goes
  /// back. Empty of all others.
  std::string going_back(const Job& job) const;

  /// The nodes that a job's program is kept from, for it would come home for an instruction.
  std::vector<std::string> unfit_nodes(const Job& job, const std::string& command) const;

  /// Such a process goes back after a pause, in which it makes the call that it came for. The pause
  /// doubles whenever it was away for less than kSettled or cannot go, so that it does not shuttle.
  /// Any order to move it elsewhere, home too, ends that, and so does the node's policy to stay.
  static constexpr std::chrono::milliseconds kFirstPause{100};
  static constexpr std::chrono::milliseconds kLongestPause{60'000};
  static constexpr std::chrono::seconds kSettled{5};

  /// The job's process has ended, and no deputy has: whoever waits for a move of it is told.
  void job_ended(const JobPtr& job);

 private:
  struct Move {
    JobPtr job;
    JobState kind = JobState::kHome;  // kLeaving, kHopping or kComingHome
    std::string target;
    MoveReason reason = MoveReason::asked();
    std::uint64_t epoch = 0;
    Done done;
    MoveTiming timing;
    std::optional<DeputySurroundings> surroundings;  // once they have been looked up
    Ticket link{};
    bool linked_anew = false;
    bool without_pre_copy = false;
    bool is_to_be_repeated = false;  // so, once its deputy has gone
    std::optional<local::MoveProgress> progress;
    std::uint64_t rss_bytes = 0;       // when the target was asked
    std::optional<MemoryClaim> claim;  // for an older deputy, which makes none
    ProtocolRange spoken;              // by home's end of the channel
    peer::Prepared place;
    bool prepared = false;  // a place at the target waits
    bool ordered = false;   // the deputy has the order
    std::chrono::nanoseconds asked_at{};
    // Known, but to be said only once the deputy has gone, so that the next order finds none.
    std::unique_ptr<Result<local::Migrated>> outcome;

    MoveTrace trace() const {
      return {job->id, kind == JobState::kComingHome ? job->body_epoch : epoch};
    }
  };
  using MovePtr = std::shared_ptr<Move>;
  /// A node that a job is not to be on.
  struct UnwantedPlace {
    enum class Why { kDistrusted, kSentBack, kCalledHome };
    std::string node;
    Why why;
    bool is_called_home = false;              // also from the node that it is evicted to
    EventLoop::Clock::time_point asked_at{};  // by the node, last
    // Once there has been no room for it.
    Eviction eviction{};
    std::string why_it_stays{};
    EventLoop::Clock::time_point next_try{};

    std::string reason() const;
  };

  /// How a process of `mosrun -l -r` has fared with going back.
  struct Return {
    std::chrono::milliseconds pause{0};
    std::string why_home;
    bool said = false;  // on its stderr, which is done once
    EventLoop::Clock::time_point due{};
    EventLoop::Hold timer;
  };

  // The steps of a move, in order.
  Status check_target(const std::string& target) const;
  void begin(const JobPtr& job, JobState kind, const std::string& target, const MoveReason& reason,
             Done done, MoveTiming timing = {});
  void connect(const MovePtr& move);
  void recall(const MovePtr& move);
  void link_ready(const MovePtr& move, Result<Peers::LinkName> link);
  void place_ready(const MovePtr& move, Result<peer::PeerMessage> answer);
  void socket_ready(const MovePtr& move, Result<OwnedFd> socket);
  void ordered_or_failed(const MovePtr& move, const Status& ordered);
  Result<ProtocolRange> spoken_by_deputy(const Move& move) const;
  void start_deputy_ahead(Move& move);
  Status start_deputy(Move& move);
  Status order_deputy(const MovePtr& move, const OwnedFd& socket);
  bool is_at_once(const Move& move) const;
  std::uint64_t pre_copy_from(const Move& move) const;
  void hurry(const Job& job);
  void steer(const Move& move, const order::DeputyOrder& order);
  void repeat_without_pre_copy(const MovePtr& move);
  bool current(const MovePtr& move) const;
  void fail(const MovePtr& move, const Error& why);
  void release_place(const Move& move);
  void finish(const MovePtr& move, Result<local::Migrated> outcome);

  // Jobs that are not to be where they are.
  void unwanted(const JobPtr& job, const std::string& node, UnwantedPlace::Why why);
  bool is_distrusted(const Job& job) const;
  void bring_home();
  void not_brought_home(const JobPtr& job, const Error& why);
  void evict(const JobPtr& job);
  Eviction::Candidates eviction_candidates(const Job& job) const;
  static bool deputy_minds_memory(const Job& job);
  void tell_recalled(const Job& job, const std::string& node, const std::string& why_not);

  // Jobs that are to be where they were.
  void forced_home(const JobPtr& job, const std::string& from, const std::string& reason,
                   EventLoop::Clock::duration away_for);
  void lacked_instruction(const Job& job, const std::string& node);
  void sent_home(const Job& job, const std::string& from, const std::string& why);
  void go_back_later(const JobPtr& job, const std::string& why_home);
  void go_back(const JobPtr& job);
  void stop_going_back(Job& job);
  void say_why_home(const Job& job, const std::string& words);

  // What deputies say.
  void deputy_says(const std::string& job, const order::DeputyEvent& event);
  void move_ended(const JobPtr& job, const order::MoveEnded& event);
  void moved(const JobPtr& job, const MovePtr& move, const order::MoveEnded& event);
  void not_moved(const JobPtr& job, const MovePtr& move, const order::MoveEnded& event);
  void deputy_overdue(const std::string& id, std::chrono::seconds silence);
  void deputy_gone(const std::string& id, std::optional<int> wait_status, JobStderr job_stderr);
  void deputy_died(const JobPtr& job, const std::string& how, const JobStderr& job_stderr);
  std::chrono::milliseconds lease_of(const Job& job) const;
  void note_loss(Job& job) const;

  // After a restart.
  void deputy_was_missed(const JobPtr& job);
  void at_home(const JobPtr& job);
  void standing(const JobPtr& job, const order::Standing& standing);
  void fell_silent(const JobPtr& job, const order::Silence& silence);
  static std::optional<EventLoop::Clock::time_point> end_of_lease(std::uint32_t left_ms);
  void earlier_move_failed(const JobPtr& job);

  /// So many deputies wait so long for the moves that follow. One for a single move waits as long
  /// as its node should take to answer.
  static constexpr std::size_t kSpareDeputies = 2;
  static constexpr std::chrono::seconds kSpareDeputyLife{5};
  static constexpr std::chrono::milliseconds kAheadOfMove{500};

  /// For a process without a deputy to be seen dying of that.
  static constexpr std::chrono::milliseconds kInquest{300};

  NodeContext& context_;
  Dialler& dialler_;
  Peers& peers_;
  JobRegistry& jobs_;
  Questions* questions_ = nullptr;
  Journal* journal_ = nullptr;
  CheckpointHooks checkpoints_;
  DeputyGone deputy_gone_;
  peer::Machine machine_;
  /// The nodes whose last place was one in which a program can load its libraries.
  std::set<std::string> take_at_exec_;
  std::map<std::string, MovePtr> moves_;                  // by job
  std::map<std::string, UnwantedPlace> unwanted_places_;  // by job
  std::map<std::string, Return> returns_;                 // by job
  EventLoop::Hold next_try_;
  Deputies deputies_;
  std::map<std::string, EventLoop::Hold> inquests_;  // into deputies that died, by job
  // Moves that users have asked for while the deputy of a homecoming had yet to exit, by job.
  std::map<std::string, std::function<void()>> after_arrival_;
};

}  // namespace drover

// The moves of this node's jobs that are under way, each from its order to its outcome.
//
// A move to a node goes: a place there (remote_places.h), order to the deputy, MoveEnded. Until the
// deputy has its order nothing has been done to the process; from then on the deputy answers for
// it.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "common/local/local.pb.h"
#include "common/names.h"
#include "migrate/migrated/history/journal.h"
#include "migrate/migrated/moves/deputies.h"
#include "migrate/migrated/moves/remote_places.h"

namespace drover {

struct MoveTiming {
  /// From home: the process has just executed its program. It is stopped first, while it has little
  /// memory.
  bool at_exec = false;
  /// As in a build, where home's CPU counts for more than the delay of one program.
  bool more_follow = false;
  /// It is not to run while its memory is sent: others need its node.
  bool at_once = false;
  /// From home: the move is only for speed, so it is given up if it stops the process for long.
  bool limits_pause = false;
};

class Moves {
 public:
  using Done = std::function<void(Result<local::Migrated>)>;
  struct Hooks {
    /// A checkpoint of the process's job is under way.
    std::function<bool(const Job&)> is_wanted_home;
    /// See Recalls for these two.
    std::function<bool(const Job&)> is_distrusted;
    std::function<bool(const Job&)> must_leave;
    /// A homecoming that was ordered has succeeded. Called before its Done.
    std::function<void(const Job&)> brought_home;
    /// A move to another node has succeeded or failed. Called after its Done.
    std::function<void()> ended_outward;
  };

  Moves(NodeContext& context, JobRegistry& jobs, RemotePlaces& places, Deputies& deputies,
        Journal& journal, Hooks hooks)
      : context_(context),
        jobs_(jobs),
        places_(places),
        deputies_(deputies),
        journal_(journal),
        hooks_(std::move(hooks)) {}

  /// Moves the job's process to `target`, a node or "home". `done` is called once, when the move
  /// has ended; what it gives on failure is also kept as the job's last refusal.
  void migrate(const JobPtr& job, const std::string& target, const MoveReason& reason, Done done,
               MoveTiming timing = {});

  /// Of the job's move, if it has one.
  std::optional<std::string> target(const Job& job) const;
  /// Likewise, once its deputy has told.
  std::optional<local::MoveProgress> progress(const Job& job) const;
  bool has_deputy(const std::string& job) const { return deputies_.present(job); }

  // These do nothing if the job has no move.
  /// The move fails, unless it has gone too far.
  void cancel(const Job& job);
  /// The same of a move from home that nobody has asked for. One that waits behind it is left
  /// alone.
  void cancel_automatic(const Job& job);
  /// The job's node is not to have it any more.
  void hurry(const Job& job);
  /// Gives up the place, and returns the job to the state that it had.
  void fail(const Job& job, const Error& why);
  void fail_unless_ordered(const Job& job, const Error& why);
  /// For a job whose state says already what has become of it.
  void finish(const Job& job, Result<local::Migrated> outcome);

  // What deputies tell (deputy_events.h). False: that is not about a move of ours.
  void note_progress(const Job& job, const local::MoveProgress& progress);
  bool arrived(Job& job, std::uint64_t epoch, const local::Migrated& figures);
  void came_home(const JobPtr& job, const std::string& reason, const local::Migrated& figures);
  bool not_moved(Job& job, const order::MoveEnded& event, const Error& why);
  /// Ends or repeats the move that has waited for this.
  bool deputy_exited(const Job& job);
  /// Begins the move that a user has asked for during an automatic one, or while the deputy of a
  /// homecoming had yet to exit.
  void begin_deferred(const std::string& job);

 private:
  struct Deferred {
    JobPtr job;
    std::string target;
    Done done;
    MoveTiming timing;
    EventLoop::Hold start{};
  };
  struct Move {
    JobPtr job;
    JobState kind;  // kLeaving, kHopping or kComingHome
    std::string target;
    MoveReason reason;
    Done done;
    MoveTiming timing;
    OwnedFd seccomp_reader{};  // until the deputy has its order
    bool is_hurried = false;
    bool without_pre_copy = false;
    bool pre_copies_any_size = false;
    bool is_to_be_repeated = false;  // so, once its deputy has gone
    std::optional<local::MoveProgress> progress{};
    std::uint64_t rss_bytes = 0;  // when the target was asked
    bool ordered = false;         // the deputy has the order
    // Known, but to be said only once the deputy has gone, so that the next order finds none.
    std::optional<Result<local::Migrated>> outcome{};

    MoveTrace trace() const {
      return {job->id, kind == JobState::kComingHome ? job->body_epoch : job->epoch};
    }
  };

  Move* find(const Job& job);
  /// Whether the process is to move although it might not be recovered.
  bool takes_risk(const Job& job, const MoveReason& reason) const;
  void cancel_under_way(const Job& job);
  void begin(Move wanted);
  Status recall(Move& move);
  void request_place(Move& move);
  Status start_seccomp_reader(Move& move) const;
  void start_deputy_ahead(Move& move);
  Status order_outbound(Move& move, const RemotePlace& place);
  Status order_hop(Move& move, const RemotePlace& place);
  Status give_order(Move& move, const order::DeputyOrder& order, const RemotePlace& place);
  void steer(const Move& move, const order::DeputyOrder& order);
  bool is_at_once(const Move& move) const;
  std::uint64_t pre_copy_from(const Move& move) const;

  NodeContext& context_;
  JobRegistry& jobs_;
  RemotePlaces& places_;
  Deputies& deputies_;
  Journal& journal_;
  Hooks hooks_;
  std::map<std::string, Move> moves_;         // by job
  std::map<std::string, Deferred> deferred_;  // by job
};

}  // namespace drover

// The target's side: places for bodies of other nodes, and the guests that run in them.
//
// A place may have a task-host instead, with all tasks of one user. To lose a task is harmless, so
// that is simply ended wherever a body would be sent away, and does not outlive migrated.
#pragma once

#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <tuple>
#include <vector>

#include "common/local/local.pb.h"
#include "migrate/guest_status.h"
#include "migrate/migrated/guests/admission.h"
#include "migrate/migrated/guests/content_cache_program.h"
#include "migrate/migrated/guests/content_loans.h"
#include "migrate/migrated/guests/place_state.h"
#include "migrate/migrated/node/drain_waiters.h"
#include "migrate/migrated/node/records.h"
#include "migrate/migrated/node/settings.h"
#include "migrate/migrated/peers/data_port.h"
#include "migrate/migrated/peers/peers.h"
#include "migrate/migrated/peers/questions.h"
#include "migrate/migrated/peers/tickets.h"
#include "migrate/migrated/programs/children.h"
#include "migrate/migrated/programs/programs.h"
#include "migrate/migrated/programs/spawn_cgroup.h"
#include "migrate/migrated/programs/watchdog.h"
#include "migrate/migrated/record.pb.h"
#include "migrate/move_trace.h"
#include "migrate/order.pb.h"
#include "migrate/process_status.h"

namespace drover {

class GuestPlaces {
 public:
  GuestPlaces(NodeContext& context, Children& children, Dialler& dialler, Peers& peers,
              Questions& questions, const RecordStore& records)
      : context_(context),
        children_(children),
        dialler_(dialler),
        peers_(peers),
        questions_(questions),
        records_(records),
        machine_(own_machine()),
        contents_(context, children),
        uids_(context.settings.guest_uid_base, context.settings.guest_uid_count),
        loans_(context, children, contents_, uids_) {}

  /// Answers with Prepared or Refused. Asked again for the same job and epoch, it answers the
  /// same as long as the place is there.
  peer::PeerMessage prepare(const std::string& from, const peer::PrepareBody& request);
  void release(const std::string& from, const peer::ReleaseBody& request);
  /// A body channel has come in.
  void channel(OwnedFd socket, const Ticket& ticket);

  std::vector<local::Guest> list() const;
  std::size_t count() const { return places_.size(); }
  /// Ends all guests of a node that has been revoked.
  void end_guests_of(const std::string& node);
  void end_task_hosts(const std::string& why);
  /// As long as the node's policy is to drain: has the homes of all guests take them back, again
  /// and again until none is left.
  void drain();
  /// Has the home of the guest that needs most memory take it back, of those that are not leaving
  /// yet.
  void relieve(const std::string& why);
  /// What a home answers to that.
  void recalled(const std::string& from, const peer::Recalled& answer);
  /// The guests that are still here.
  Remaining remaining() const;
  /// Finds the guests of the life before; what has ended meanwhile is cleared away. Before any
  /// place is made.
  void resume();
  /// Whose guests there are.
  std::set<std::string> homes() const;
  /// The daemon ends: guests with a body live on without a memory limit, other places go.
  void abandon();

  /// A place that nobody has come to by then is given up.
  static constexpr std::chrono::seconds kUnusedLife{30};
  /// A guest that was found is asked for our socket so long: it may not have read its order yet.
  static constexpr std::chrono::seconds kReclaimPatience{10};
  /// Homes are asked anew after this to take their bodies back.
  static constexpr std::chrono::seconds kDrainAgain{2};
  /// When a home says that more moves follow, so many supervisors with their sandboxes are started
  /// ahead, once that move should be over, and wait so long. They know nothing of any job.
  static constexpr std::size_t kSpareGuests = 2;
  static constexpr std::chrono::milliseconds kSpareGuestDelay{25};
  static constexpr std::chrono::seconds kSpareGuestLife{5};
  /// Of contentd, if it runs.
  std::optional<pid_t> keeper_pid() const { return contents_.pid(); }
  ContentLoans& loans() { return loans_; }

 private:
  using PlaceKey = std::tuple<std::string, std::string, std::uint64_t>;  // home, job, epoch
  /// What is known of a guest, as a rule from its last GuestState.
  struct Report {
    GuestStatus status = GuestStatus::kPrepared;
    std::uint64_t cpu_ns = 0;
    std::uint64_t rss_bytes = 0;
    std::uint32_t lease_ms = 0;
  };
  /// What has become of a guest since the node became short of memory.
  struct Shortage {
    std::uint64_t first_bytes = 0;
    std::uint64_t most_bytes = 0;  // a body that ends shows none before they are free
    std::optional<EventLoop::Clock::time_point> asked;  // its home last, to take it back
    EventLoop::Clock::time_point unanswered_since;      // the first question, or the last answer
    bool grows = false;                                 // or did, until it was paused
  };
  struct Place {
    Place(GuestCgroup group, uid_t uid, PlaceState::Value first)
        : outer_uid(uid), cgroup(std::move(group)), state(first) {}

    bool has_body() const { return state.used() && !request.tasks(); }

    peer::PrepareBody request;
    peer::Prepared answer;
    CpuHosting cpu;
    ChannelKey channel_key{};
    uid_t outer_uid = 0;
    GuestCgroup cgroup;
    std::optional<Program> program;  // the guest; none only until it has been started
    EventLoop::Hold watch;           // before the guest's socket and pidfd go
    EventLoop::Hold end_watch;       // of one that is no child of ours
    EventLoop::Hold expiry;
    std::optional<Watchdog> watchdog;  // from its first order on
    PlaceState state;
    std::string dialling;  // the ticket with which it is being connected
    Report last;
    bool is_starting = false;                  // it has its order, and has not reported yet
    std::optional<std::string> not_recalled;   // why, as its home says; empty: it is on its way
    EventLoop::Clock::time_point answered_at;  // with that
    std::optional<Shortage> shortage;
  };
  struct TicketOwner {
    PlaceKey place;
    bool from_guest = false;
  };

  static MoveTrace trace(const PlaceKey& key) { return {std::get<1>(key), std::get<2>(key)}; }
  /// A job of this node that is being recovered here. It comes home by itself.
  bool is_own_job(const PlaceKey& key) const { return std::get<0>(key) == context_.settings.node; }
  Result<peer::Prepared> make_place(const std::string& from, const peer::PrepareBody& request);
  Result<HostState> host_state(const std::string& from, const peer::PrepareBody& request) const;
  Result<std::unique_ptr<Place>> start_guest(const PlaceKey& key, SpawnWait wait,
                                             bool for_tasks = false);
  Result<std::unique_ptr<Place>> take_guest(const PlaceKey& key, const peer::PrepareBody& request);
  void set_unit_weight();
  void start_spares();
  void spare_gone(pid_t pid);
  Result<std::uint32_t> protocol_with(const peer::PrepareBody& request) const;
  Status listen(const PlaceKey& key, Place& place);
  Status issue_tickets(const PlaceKey& key, Place& place);
  void start_watchdog(const PlaceKey& key, Place& place);
  void guest_overdue(const PlaceKey& key, std::chrono::seconds silence);
  void guest_says(const PlaceKey& key);
  void handle_event(const PlaceKey& key, Place& place, const order::GuestEvent& event);
  void dial_for(const PlaceKey& key, const order::Dial& dial);
  void give_socket(const PlaceKey& key, bool dialled, const std::string& ticket,
                   Result<OwnedFd> socket);
  void give_order(Place& place, const order::GuestOrder& order, std::span<const int> fds);
  void end_guest(const PlaceKey& key, const std::string& why);
  void guest_gone(const PlaceKey& key, std::optional<int> wait_status);
  void ask_to_take_back(const PlaceKey& key, Place& place);
  static std::vector<ProcessStatus> bodies(const Place& place);
  static std::uint64_t bodies_rss(const Place& place);
  void watch_memory();
  void relieve_memory(const NodeMemory& memory);
  std::uint64_t promised_memory() const;
  void fail_arrivals();
  bool discard_held_guest();
  static GuestMemory measure(Place& place, EventLoop::Clock::time_point now);
  void kill_grower(const NodeMemory& memory, const std::vector<PlaceKey>& keys,
                   const std::vector<GuestMemory>& guests);
  void kill_guest(const PlaceKey& key, const std::string& why);
  void clean_up(const std::shared_ptr<GuestCgroup>& group, uid_t uid, int tries);

  // What is known after a restart.
  void write_down(const PlaceKey& key, const Place& place) const;
  void forget(uid_t outer_uid);
  void resume_guest(const record::Guest& guest);
  void reclaim(const PlaceKey& key, EventLoop::Clock::time_point deadline);

  NodeContext& context_;
  Children& children_;
  Dialler& dialler_;
  Peers& peers_;
  Questions& questions_;
  const RecordStore& records_;
  peer::Machine machine_;
  ContentKeeper contents_;
  GuestUids uids_;
  ContentLoans loans_;
  std::map<PlaceKey, std::unique_ptr<Place>> places_;
  std::list<std::unique_ptr<Place>> spares_;  // the oldest first
  EventLoop::Hold start_spares_;
  TicketBook<TicketOwner> tickets_;
  EventLoop::Hold drain_again_;
  std::string memory_cgroup_ = top_memory_cgroup();
  EventLoop::Hold memory_check_;
  bool said_unlimited_ = false;
  bool setting_weight_ = false;
  std::map<std::uint64_t, EventLoop::Hold> clean_ups_;
  std::uint64_t next_clean_up_ = 0;
};

}  // namespace drover

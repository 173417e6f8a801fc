#include "common/reason.h"

#include <algorithm>
#include <iterator>

namespace drover {
namespace {

struct ReasonRow {
  Reason reason;
  const char* name;
  Loss loss;
  const char* words;
  const char* advice;
};

constexpr char kNothing[] = "nothing";
constexpr char kMoreWork[] = "give each process more work";
constexpr char kSeeNodes[] = "see mosctl nodes and mosctl check";
constexpr char kSeeManual[] = "see the reasons to stay in mosmigrate(1)";
constexpr char kFewerCalls[] =
    "let each process compute more between its system calls, and keep its files on a local disk";
constexpr char kFasterLink[] =
    "use a faster link, or let each process compute more for the data that it has";
constexpr char kHomesShare[] =
    "nothing, this was home's share; more or faster nodes would reduce it";

constexpr ReasonRow kReasons[] = {
    {Reason::kNone, "", Loss::kOtherWork, "", kNothing},
    {Reason::kIsMoving, "moving", Loss::kStart, "it was waiting for its move", kMoreWork},
    {Reason::kIsTask, "task", Loss::kServing, "it was being started as a task", kMoreWork},
    {Reason::kIsBrief, "brief_kind", Loss::kCannotMove,
     "it is expected to end at once, as the tasks of its kind did", kMoreWork},
    {Reason::kIsHeld, "held", Loss::kStart, "it is moving or held", kNothing},
    {Reason::kLocked, "locked", Loss::kCannotMove,
     "it is not moved automatically (mosrun -l, mosctl lock)",
     "start it without -l, or use mosctl unlock"},
    {Reason::kUnknownNode, "unknown_node", Loss::kCannotMove, "no load information for that node",
     kSeeNodes},
    {Reason::kDraining, "draining", Loss::kOtherWork, "its node is sending its guests away",
     kNothing},
    {Reason::kShortOfMemory, "short_of_memory", Loss::kOtherWork, "its node is short of memory",
     kNothing},
    {Reason::kLosingStay, "losing_stay", Loss::kServing, "it costs its home more than it saves",
     kFewerCalls},
    {Reason::kStaleLoad, "stale_load", Loss::kCannotMove,
     "the load information for that node is stale", kSeeNodes},
    {Reason::kIdle, "idle", Loss::kCannotMove, "it uses little CPU time",
     "nothing; a process that mostly waits would not be faster elsewhere"},
    {Reason::kNoNode, "no_node", Loss::kCannotMove, "no other node can take it", kSeeNodes},
    {Reason::kPlacedByUser, "placed_by_user", Loss::kCannotMove, "it was placed there manually",
     "nothing; it may move again after that time"},
    {Reason::kJustArrived, "just_arrived", Loss::kStart,
     "it has just arrived, and that node has not reported on it yet", kNothing},
    {Reason::kLinkBound, "link_bound", Loss::kLink, "it would wait for the link", kFasterLink},
    {Reason::kManyCalls, "many_calls", Loss::kServing,
     "it makes many system calls, which would be forwarded home", kFewerCalls},
    {Reason::kThreadsTogether, "threads_together", Loss::kFewProcesses,
     "no other node is better, and its threads can only move together",
     "split the work into processes, which can go to different nodes"},
    {Reason::kNoBetterNode, "no_better_node", Loss::kOtherWork, "no other node is better",
     kHomesShare},
    {Reason::kTooLittleBetter, "too_little_better", Loss::kOtherWork,
     "no other node is sufficiently better", kHomesShare},
    {Reason::kImporting, "importing", Loss::kStart,
     "it is importing libraries, which costs home as much to serve as to run",
     "give each process more work after its imports, or import before the fork"},
    {Reason::kMostlySystem, "mostly_system", Loss::kServing,
     "it spends much of its time in system calls, which would be forwarded home", kFewerCalls},
    {Reason::kInDebt, "in_debt", Loss::kServing,
     "its moves have cost its home more than they saved",
     "give each process more work and fewer system calls"},
    {Reason::kWouldReturn, "would_return", Loss::kForcedHome, "it would soon return home",
     "let each process compute for longer between its forks and execs"},
    {Reason::kCopyTooLong, "copy_too_long", Loss::kCannotMove,
     "copying its memory would not pay off", "let each process run for longer or use less memory"},
    {Reason::kBetterTooBriefly, "better_too_briefly", Loss::kFewProcesses,
     "another node has been better only briefly", kNothing},
    {Reason::kLinkTooSlow, "link_too_slow", Loss::kLink,
     "its memory would need the link for too long", kFasterLink},
    {Reason::kEndsSoon, "ends_soon", Loss::kStart, "it is expected to end before a move pays off",
     kMoreWork},
    {Reason::kTooYoung, "too_young", Loss::kStart,
     "it had not yet computed for long enough to pay for a move", kMoreWork},
    {Reason::kSettling, "settling", Loss::kFewProcesses, "it has only just moved", kNothing},
    {Reason::kWaitsForLink, "waits_for_link", Loss::kLink, "it waited for the link", kFasterLink},
    {Reason::kCallsHome, "calls_home", Loss::kServing,
     "many of its system calls are forwarded home", kFewerCalls},
    {Reason::kOwnerIsBack, "owner_is_back", Loss::kOtherWork, "its node is needed for its own work",
     kNothing},
    {Reason::kMoreMemory, "more_memory", Loss::kOtherWork, "another node has more free memory",
     kNothing},
    {Reason::kLessLoad, "less_load", Loss::kOtherWork, "another node has less load", kNothing},
    {Reason::kMoreCpuTime, "more_cpu_time", Loss::kOtherWork, "another node has more CPU time",
     kNothing},
    {Reason::kAtExec, "at_exec", Loss::kStart, "its program is known to compute", kNothing},
    {Reason::kInherited, "inherited", Loss::kStart, "its place is inherited from the job",
     kNothing},
    {Reason::kHomeStays, "home_stays", Loss::kCannotMove, "this node's jobs stay (mosctl stay)",
     "ask the administrator for mosctl nostay"},
    {Reason::kNodeClosed, "node_closed", Loss::kCannotMove, "the node does not accept it",
     kSeeNodes},
    {Reason::kNodeSilent, "node_silent", Loss::kCannotMove, "the node is not responding",
     kSeeNodes},
    {Reason::kNodeUnfit, "node_unfit", Loss::kCannotMove,
     "the node's CPU, kernel or version cannot run it", kSeeNodes},
    {Reason::kCpuLevel, "cpu_level", Loss::kCannotMove, "the node's CPU is below the job's level",
     "start it with a lower mosrun --cpu"},
    {Reason::kNotAllowed, "not_allowed", Loss::kCannotMove,
     "the node is not among the job's allowed nodes", "allow more nodes with mosrun -j"},
    {Reason::kNoMemory, "no_memory", Loss::kCannotMove, "the node has too little memory",
     "let each process use less memory, or reserve less with mosrun -m"},
    {Reason::kNodeBusy, "node_busy", Loss::kOtherWork, "the node is busy", kNothing},
    {Reason::kNodeRefused, "node_refused", Loss::kCannotMove, "the node has refused it", kSeeNodes},
    {Reason::kExited, "exited", Loss::kCannotMove, "it has exited", kMoreWork},
    {Reason::kRoot, "root", Loss::kCannotMove, "it runs as root",
     "run it as an ordinary user, or set allow-root-jobs in drover.conf(5)"},
    {Reason::kPrivileged, "privileged", Loss::kCannotMove,
     "it has privileges, or protects its memory",
     "run it without setuid, setgid and capabilities, and let it be dumpable"},
    {Reason::kConfined, "confined", Loss::kCannotMove, "it is confined by a security profile",
     "ask the administrator for allow-profiles in drover.conf(5)"},
    {Reason::kTraced, "traced", Loss::kCannotMove, "it is traced", "run it without the debugger"},
    {Reason::kSeccomp, "seccomp", Loss::kCannotMove, "its seccomp filter prevents a move",
     "run it with the container's default seccomp profile, or without a filter"},
    {Reason::kIoUring, "io_uring", Loss::kCannotMove, "it uses io_uring",
     "switch io_uring off in the program"},
    {Reason::kSharedMemory, "shared_memory", Loss::kCannotMove,
     "it shares writable memory with other processes",
     "let the processes use pipes or sockets, and put data that they only read in a file, or in "
     "ordinary memory before the fork"},
    {Reason::kSystemVMemory, "system_v_memory", Loss::kCannotMove,
     "it has a System V shared memory segment",
     "let the program do without System V shared memory, or start a part of the job on each node"},
    {Reason::kSharedDescriptor, "shared_descriptor", Loss::kCannotMove,
     "others can reach its shared memory by a descriptor",
     "close the descriptor once the memory is mapped, or let the processes use pipes or sockets"},
    {Reason::kMixedViews, "mixed_views", Loss::kCannotMove,
     "it has also mapped its shared memory privately or read-only",
     "map all views with MAP_SHARED, from a writable descriptor"},
    {Reason::kMappedFileWritten, "mapped_file_written", Loss::kCannotMove,
     "it has mapped a file that may be open for writing",
     "close or unmap the file in the process that writes it"},
    {Reason::kMappedRemoteFile, "mapped_remote_file", Loss::kCannotMove,
     "it has a shared mapping on a network, cluster or FUSE file system",
     "copy the file to a local disk"},
    {Reason::kUnprotected, "unprotected", Loss::kCannotMove, "it cannot be protected",
     "start it with --protect=off, if it need not survive the loss of a node"},
    {Reason::kPauseTooLong, "pause_too_long", Loss::kLink,
     "it changes its memory faster than the link can copy it",
     "use a faster link, or place it with mosrun -b or mosmigrate"},
    {Reason::kUnmovable, "unmovable", Loss::kCannotMove, "something in the process prevents a move",
     kSeeManual},
    {Reason::kMoveFailed, "move_failed", Loss::kCannotMove, "its last move has failed",
     "see mosstat --moves and mosctl check"},
    {Reason::kTasksOff, "tasks_off", Loss::kCannotMove, "they are off; see --tasks in mosrun(1)",
     "see --tasks in mosrun(1)"},
    {Reason::kNoTaskParent, "no_task_parent", Loss::kCannotMove,
     "no program of task-parents (drover.conf) has started a command that lasted", kNothing},
    {Reason::kKindFailed, "kind_failed", Loss::kCannotMove, "one of its kind has failed", kNothing},
    {Reason::kKindUnfit, "kind_unfit", Loss::kCannotMove,
     "its kind has been too brief or too long, or was often discarded", kNothing},
    {Reason::kNoTask, "no_task", Loss::kCannotMove, "it cannot run as a task", kNothing},
    {Reason::kWaitsForCpu, "waits_for_cpu", Loss::kStart,
     "it waits for a CPU, here or on another node", kNothing},
    {Reason::kWaitsForMemory, "waits_for_memory", Loss::kCannotMove,
     "it waits for memory, here or on another node",
     "start fewer processes, or let each use less memory"},
    {Reason::kNoLoadd, "no_loadd", Loss::kCannotMove, "loadd was not placing jobs",
     "see mosctl check"},
    {Reason::kHomeHadCpu, "home_had_cpu", Loss::kFewProcesses, "home had a CPU for it",
     "nothing; other nodes help only when more processes compute at once"},
    {Reason::kTooBrief, "too_brief", Loss::kCannotMove,
     "it had computed too briefly to be considered for a move", kMoreWork},
    {Reason::kForcedHome, "forced_home", Loss::kForcedHome,
     "it was forced home by a call that only works there",
     "let the program make that call less often; internals/transparency.md lists the calls that "
     "need home"},
    {Reason::kCameHome, "came_home", Loss::kServing, "it had come home from another node",
     "see mosstat --moves for the reason"},
    {Reason::kMovedAgain, "moved_again", Loss::kServing, "it was being moved again",
     "see mosstat --moves for the reason"},
    {Reason::kServed, "served", Loss::kServing,
     "it was away, and its system calls and files were served at home", kFewerCalls},
    {Reason::kTaskDiscarded, "task_discarded", Loss::kForcedHome,
     "its task was discarded, and ran again", "see the causes of discards in this report"},
    {Reason::kFewProcesses, "few_processes", Loss::kFewProcesses,
     "the job had fewer busy processes than the cluster has CPUs",
     "let more processes compute at once, for more of the time"},
    {Reason::kHomeWidth, "home_width", Loss::kFewProcesses,
     "the job had about as many busy processes as home has CPUs",
     "start it with mosrun --wide, or give it as many workers as mosnproc prints"},
    {Reason::kCountsHome, "counts_home", Loss::kFewProcesses,
     "despite --wide, its program seems to count only the CPUs of home",
     "give it as many workers as mosnproc prints, or add it to wide-programs in drover.conf"},
    {Reason::kUneven, "uneven", Loss::kFewProcesses,
     "its processes shared a node while another was idle",
     "divide the work into more, and smaller, parts"},
    {Reason::kOtherWork, "other_work", Loss::kOtherWork, "other programs were using the nodes",
     "nothing; more or faster nodes would reduce it"},
    {Reason::kOther, "other", Loss::kCannotMove,
     "for a reason that another version of Drover has given", kSeeManual},
};

constexpr bool has_each_reason_in_order() {
  for (std::size_t i = 0; i < std::size(kReasons); ++i)
    if (kReasons[i].reason != static_cast<Reason>(i)) return false;
  return std::end(kReasons)[-1].reason == Reason::kOther;
}
static_assert(has_each_reason_in_order());

const ReasonRow& row_of(Reason reason) { return kReasons[static_cast<std::size_t>(reason)]; }

struct LossRow {
  const char* name;
  const char* title;
};

/// In the order of Loss.
constexpr LossRow kLosses[] = {{"few_processes", "too few processes"},
                               {"start", "the start"},
                               {"cannot_move", "cannot move"},
                               {"forced_home", "forced home"},
                               {"serving", "serving at home"},
                               {"link", "the link"},
                               {"other_work", "other work"}};
static_assert(std::size(kLosses) == static_cast<std::size_t>(Loss::kOtherWork) + 1);

}  // namespace

std::string_view reason_name(Reason reason) { return row_of(reason).name; }

Reason reason_named(std::string_view name) {
  const auto* const row = std::ranges::find(kReasons, name, &ReasonRow::name);
  return row == std::end(kReasons) ? Reason::kOther : row->reason;
}

std::string_view advice_for(Reason reason) { return row_of(reason).advice; }
Loss loss_of(Reason reason) { return row_of(reason).loss; }

std::string_view loss_name(Loss loss) { return kLosses[static_cast<std::size_t>(loss)].name; }
std::string_view loss_title(Loss loss) { return kLosses[static_cast<std::size_t>(loss)].title; }

Why::Why(Reason code) : reason(code), words(row_of(code).words) {}

Why why_forced_home(std::string_view call) {
  return {Reason::kForcedHome, "it was forced home by " + std::string(call)};
}

Why Why::of(const Error& error) {
  if (error.reason != Reason::kNone) return {error.reason, error.message()};
  switch (error.kind) {
    case ErrorKind::kUnmovable:
      return {Reason::kUnmovable, error.message()};
    case ErrorKind::kNodeRefused:
      return {Reason::kNodeRefused, error.message()};
    case ErrorKind::kProcessGone:
      return {Reason::kExited, error.message()};
    default:
      return {Reason::kMoveFailed, error.message()};
  }
}

}  // namespace drover

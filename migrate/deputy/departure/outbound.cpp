#include "migrate/deputy/departure/outbound.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <ctime>
#include <thread>

#include "common/keepalive.h"
#include "common/kernel_version.h"
#include "common/log.h"
#include "common/privileges.h"
#include "common/process/limits.h"
#include "common/process/threads/rseq.h"
#include "common/process/time/precedence.h"
#include "common/process/user_namespace.h"
#include "common/sha256.h"
#include "migrate/deputy/memory/cpu_offsets.h"
#include "migrate/deputy/memory/hollow_process.h"
#include "migrate/deputy/stopping/clones.h"
#include "migrate/deputy/stopping/loader_wait.h"
#include "migrate/image/guard_regions.h"
#include "migrate/image/io_rings.h"
#include "migrate/image/protection_keys.h"
#include "migrate/image/shared_objects.h"
#include "migrate/process_holder.h"
#include "migrate/process_status.h"
#include "migrate/tracing_rights.h"
#include "remote-syscall/guest/stops/disturbed_call.h"

namespace drover {
namespace {

using Clock = std::chrono::steady_clock;
constexpr std::chrono::seconds kBuildPatience{60};
/// Between two looks at the process while a guest is waited for.
constexpr std::chrono::milliseconds kGlance{500};

Result<Identity> identity_of(pid_t pid, const std::string& job, const std::string& home) {
  DROVER_TRY(const ProcessStatus status, read_process(pid));
  Identity identity;
  identity.job = job;
  identity.home_node = home;
  identity.pid = InnerIds::of(pid).pid;
  identity.uid = status.owner();
  identity.gid = status.gids[0];
  if (const auto owners = InnerOwners::of(pid);
      owners && owners->uid(status.uids[0]) != identity.uid)
    identity.inner_uid = owners->uid(status.uids[0]);
  utsname names{};
  uname(&names);
  identity.host_name = names.nodename;
  identity.domain_name = names.domainname;
  identity.possible_cpus = static_cast<std::uint32_t>(sysconf(_SC_NPROCESSORS_CONF));
  return identity;
}

/// For how many threads that it will make while away there is to be room: it counts in RLIMIT_AS
/// and RLIMIT_DATA.
std::size_t spare_threads(pid_t pid) { return has_memory_limits(pid) ? 0 : kSpareThreads; }

/// The kernel makes no guard region in locked memory, which after mlockall(2) any may be at
/// homecoming. Our scratch counts: it is locked if all new memory is to be.
bool has_locked_memory(const std::vector<MemoryArea>& areas) {
  return std::ranges::any_of(areas, [](const MemoryArea& a) { return a.flags.locked; });
}

Error another_program() { return try_again("it called exec during the migration; try again"); }

}  // namespace

Outbound::Outbound(const order::Outbound& order, std::string home_node, Hooks hooks,
                   SupervisorLink& link, const KnownDigests& digests)
    : order_(order),
      home_node_(std::move(home_node)),
      hooks_(std::move(hooks)),
      link_(link),
      process_(std::make_unique<AwayProcess>()),
      others_(pid_),
      sender_(link.channel(), ImageSender::Channel::kOfTheImage,
              [this] { return hooks_.meanwhile(sender_.transfer()); }),
      contents_(*process_, sender_, digests, order.target()),
      turn_(digests.table(), static_cast<unsigned>(std::max(1.0, order.home_cpus()))) {
  sender_.use_threads();
  process_->contents.use(digests);
  process_->held.watch_by(process_->watch.emplace(pid_, digests));
}

Outbound::~Outbound() {
  if (!committed_) undo();
}

void Outbound::take_over(EarlyStop& stop) {
  if (const auto thread = stop.take(pid_, process_->memory)) threads_.push_back(*thread);
}

Result<std::unique_ptr<AwayProcess>> Outbound::make() {
  DROVER_CHECK(trace_.step("deputy.outbound.connected"));
  obtain_right_to_trace(pid_);
  DROVER_CHECK(open_memory());
  DROVER_CHECK(order_.at_exec() || !threads_.empty() ? freeze_at_exec() : freeze_after_contents());
  if (const Status sent = send_image(); !sent) return sender_.explain(sent.error());
  DROVER_CHECK(agree());
  if (!is_at_exec_) DROVER_CHECK(writes_->await_family());
  DROVER_CHECK(writes_->check_none());
  if (view_can_wait()) DROVER_CHECK(begin_view());
  DROVER_CHECK(commit());
  turn_.end();
  freeze_ = Clock::now() - frozen_at_;
  DROVER_CHECK(hollow_out());
  return std::move(process_);
}

bool Outbound::has_paused_too_long() const {
  const std::uint64_t compared = sender_.pre_copy() ? sender_.pre_copy()->size() : 0;
  const double share = order_.home_cpus() > 0 ? std::min(1.0, order_.home_cpus()) : 1;
  return !threads_.empty() &&
         Clock::now() - frozen_at_ > kLongestLag + compared * PreCopy::kToCompareAByte / share;
}

Status Outbound::freeze_after_contents() {
  DROVER_CHECK(check_shares_nothing(pid_, CloneSearch::kThreads));
  DROVER_CHECK(unless_replaced(send_in_advance()));
  DROVER_CHECK(trace_.step("deputy.outbound.pre-copied"));
  return unless_replaced(freeze());
}

// It may still be within its execve, or in the next one: it stops only when that is done
// (ptrace(2), PTRACE_INTERRUPT), and is whatever program it is then. The guest makes its sandbox
// while the rest is captured; the contents go with the image.
Status Outbound::freeze_at_exec() {
  if (threads_.empty() && order_.more_follow()) await_loader(pid_);
  frozen_at_ = Clock::now();
  announce_stop();
  if (threads_.empty()) EarlyStop::await_end(pid_);
  if (threads_.empty() && order_.more_follow() && contents_.may_take_long()) {
    is_at_exec_ = false;
    DROVER_CHECK(open_memory());
    return freeze_after_contents();
  }
  if (const auto vdso = vdso_of(pid_)) vdso_ = *vdso;
  DROVER_CHECK(freeze_threads());
  DROVER_CHECK(check_may_move());
  DROVER_CHECK(open_memory());
  DROVER_TRY(vdso_, vdso_of(pid_));
  DROVER_CHECK(send_identity());
  return capture_frozen();
}

Status Outbound::open_memory() {
  process_->pid = pid_;
  DROVER_TRY(process_->memory, ForeignMemory::of(pid_));
  const std::string path = "/proc/" + std::to_string(pid_) + "/pagemap";
  OwnedFd pagemap(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!pagemap) return errno_error("open " + path);
  DROVER_TRY(process_->pages, PageMap::over(std::move(pagemap)));
  return {};
}

// While the process still runs: who it is, the contents of its file mappings, and most of its
// memory.
Status Outbound::send_in_advance() {
  DROVER_TRY(auto areas, read_memory_areas(pid_));
  DROVER_TRY(vdso_, find_vdso(areas));  // first: what fails after it may fail for an execve
  DROVER_CHECK(check_running_threads(pid_));
  DROVER_CHECK(check_signal_queues(pid_));
  DROVER_CHECK(check_memory(areas));
  DROVER_CHECK(send_identity());
  DROVER_CHECK(send_files_in_advance(areas));
  DROVER_CHECK(trace_.step("deputy.outbound.contents-sent"));
  if (family_)
    DROVER_CHECK(family_->offer(areas, order_.may_map_base(),
                                [this] { return hooks_.meanwhile(sender_.transfer()); }));
  return pre_copy(areas);
}

// A program with that much code takes long to start, and its libraries make calls then that need
// home, such as mlock(2). So its first move to a node, which is its dearest, waits for that.
Status Outbound::send_files_in_advance(std::vector<MemoryArea>& areas) {
  const auto look = [this]() -> Result<std::vector<MemoryArea>> {
    DROVER_TRY(auto now, read_memory_areas(pid_));
    if (process_->memory.replaced()) return another_program();
    DROVER_CHECK(check_memory(now));
    return now;
  };
  const bool is_first_visit = contents_.may_take_long();
  DROVER_CHECK(contents_.send_ahead(areas, look));
  if (!is_first_visit || !order_.limits_pause()) return {};
  if (pre_copy_from_ == 0) pre_copy_from_ = order_.pre_copy_late_from();
  StartWatch start(pid_);
  if (start.is_over()) return {};
  DROVER_CHECK(let_run_until([&] { return start.is_over(); }));
  DROVER_TRY(areas, look());
  return contents_.send_ahead(areas, look);
}

/// For ten seconds at most; or a minute without root, where each turn takes many times longer.
Status Outbound::let_run_until(const std::function<bool()>& is_done) {
  constexpr std::chrono::milliseconds kBetweenLooks{20};
  for (const auto end = Clock::now() + std::chrono::seconds(may_trace_all() ? 10 : 60);
       !hooks_.is_urgent() && !is_done() && Clock::now() < end;) {
    std::this_thread::sleep_for(kBetweenLooks);
    keep_alive();
    DROVER_CHECK(link_.say_alive());
    DROVER_CHECK(hooks_.meanwhile(sender_.transfer()));
  }
  return {};
}

/// Marks the areas that stay home.
Status Outbound::check_memory(std::vector<MemoryArea>& areas) {
  DROVER_CHECK(check_areas_can_move(areas));
  DROVER_CHECK(others_.mark(areas));
  return check_rings_are_idle(areas, process_->memory);
}

// In the end its memory is mapped twice for a moment, which a limit would count.
Status Outbound::pre_copy(const std::vector<MemoryArea>& areas) {
  if (pre_copy_from_ == 0 || PreCopy::bytes_of(areas) < pre_copy_from_ || has_memory_limits(pid_))
    return {};
  if (order_.limits_pause()) DROVER_CHECK(let_run_until([this] { return turn_.take(); }));
  DROVER_CHECK(hooks_.meanwhile(sender_.transfer()));
  if (hooks_.is_urgent()) return {};
  DROVER_CHECK(while_stopped([this] { return check_may_be_copied(); }));
  DROVER_TRY(const MemoryFields fields, read_memory_fields(pid_));
  sender_.pre_copy({.memory = &process_->memory,
                    .pages = &*process_->pages,
                    .areas = areas,
                    .left_out = {argument_pages(fields)},
                    .while_stopped = [this](const auto& work) { return while_stopped(work); },
                    .shared = shared_pages()});
  for (;;) {
    const auto pace = sender_.iterate();
    if (!pace) return sender_.explain(pace.error());
    if (*pace == Pace::kDone || hooks_.is_urgent()) return {};
    if (*pace == Pace::kWaiting) std::this_thread::sleep_for(Pacer::kPause);
    turn_.end_if_over();
    keep_alive();
    DROVER_CHECK(hooks_.meanwhile(sender_.transfer()));
  }
}

Status Outbound::check_may_be_copied() {
  DROVER_CHECK(check_may_move());
  DROVER_TRY(const RseqRegistration rseq, leader().rseq());
  DROVER_CHECK(abort_rseq_section(leader(), process_->memory, rseq));
  DROVER_TRY(Injection injection, borrow(leader()));
  DROVER_CHECK(check_dumpable_in_container(injection, pid_));
  return injection.end();
}

// By a tracer of its own, at whose end the process is free: a traced one would wait for us with
// every signal that it gets.
Status Outbound::while_stopped(const std::function<Status()>& work) {
  announce_stop();
  Status outcome;
  hooks_.as_tracer([&] {
    outcome = freeze_threads();
    if (outcome) outcome = check_same_program();
    if (outcome) outcome = work();
    if (const Status let_go = let_go_all(threads_); outcome) outcome = let_go;
  });
  return outcome;
}

Status Outbound::check_same_program() const {
  DROVER_TRY(const ForeignRange vdso, vdso_of(pid_));
  return process_->memory.replaced() || vdso != vdso_ ? another_program() : Status{};
}

Status Outbound::send_identity() {
  DROVER_TRY(Identity identity, identity_of(pid_, std::string(trace_.job()), home_node_));
  DROVER_TRY(const Bytes vdso, read_vdso(process_->memory, vdso_));
  identity.vdso_digest = sha256(vdso);
  identity.filters = process_->filters;
  return sender_.send_identity(identity);
}

/// What a step came to; but if that failed, and the process is another program now, that is why.
Status Outbound::unless_replaced(Status step) const {
  return step || !is_another_program() ? std::move(step) : another_program();
}

// In the midst of an execve it is neither the one nor the other, and has no vDSO for a moment.
bool Outbound::is_another_program() const {
  constexpr timespec kPause{0, 10'000'000};
  if (process_->memory.replaced()) return true;
  for (int looks = 0; looks < 10; ++looks) {
    const auto areas = read_memory_areas(pid_);
    if (!areas) return false;
    if (const auto vdso = find_vdso(*areas)) return *vdso != vdso_;
    nanosleep(&kPause, nullptr);
  }
  return false;
}

void Outbound::announce_stop() {
  if (const auto announce = std::exchange(hooks_.before_stop, nullptr)) announce();
}

Status Outbound::freeze() {
  announce_stop();
  hooks_.before_pause();
  frozen_at_ = Clock::now();
  DROVER_CHECK(freeze_threads());
  DROVER_CHECK(check_may_move());
  DROVER_CHECK(check_same_program());
  DROVER_CHECK(open_memory());  // the page map may have been another program's
  return capture_frozen();
}

Status Outbound::capture_frozen() {
  DROVER_CHECK(check_shares_nothing(pid_, CloneSearch::kProcesses));
  process_->stopped = std::ranges::any_of(threads_, &LeavingThread::in_group_stop);
  for (const LeavingThread& thread : threads_) {
    DROVER_TRY(ThreadState state, capture_thread(thread.thread(), process_->memory, vdso_));
    state.tid = InnerIds::of(thread.tid()).tid;
    DROVER_TRY(state.schedule, schedule_of(thread.tid()));
    states_.push_back(std::move(state));
  }
  DROVER_CHECK(trace_.step("deputy.outbound.frozen"));
  return make_scratch();
}

Result<Injection> Outbound::borrow(const TracedThread& thread) const {
  return Injection::returning(thread, process_->memory, vdso_);
}

Status Outbound::make_scratch() {
  DROVER_TRY(Injection injection, borrow(leader()));
  DROVER_CHECK(check_dumpable_in_container(injection, pid_));
  // Left to itself the kernel may choose what the program has just unmapped, and will map again.
  constexpr std::uint64_t kBelowVdso = std::uint64_t{256} << 30;
  const std::uint64_t hint = vdso_.start.value() - std::min(vdso_.start.value(), kBelowVdso);
  const auto map_for = [&](std::size_t threads) {
    return injection.call(
        "mmap", SYS_mmap,
        {hint, Scratch::size_for(threads), PROT_READ | PROT_WRITE,
         MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, static_cast<std::uint64_t>(-1), 0});
  };
  std::size_t threads = threads_.size() + spare_threads(pid_);
  auto mapped = map_for(threads);
  if (!mapped && mapped.error().code == ENOMEM) mapped = map_for(threads = threads_.size());
  DROVER_TRY(const std::uint64_t start, std::move(mapped));
  scratch_ = Scratch(ForeignAddress(start), threads);
  DROVER_CHECK(scratch_.write_code(process_->memory));
  DROVER_CHECK(injection.call("mprotect", SYS_mprotect, {start, kPageSize, PROT_READ | PROT_EXEC}));
  return injection.end();
}

// Only for as long as it takes: while the image is sent, the process stands where it stood, and
// were we to die, the kernel itself would see to the call that it is in and to signals that wait.
Result<ProcessState> Outbound::capture() {
  ProcessState process;
  {
    DROVER_TRY(Injection injection, borrow(leader()));
    DROVER_TRY(process, capture_process(pid_, injection, process_->memory, scratch_));
    DROVER_CHECK(injection.end());
  }
  auto state = states_.begin();
  for (const LeavingThread& thread : threads_) {
    DROVER_TRY(Injection injection, borrow(thread.thread()));
    DROVER_CHECK(complete_thread(injection, process_->memory, scratch_, *state++));
    DROVER_CHECK(injection.end());
  }
  return process;
}

Status Outbound::send_image() {
  DROVER_TRY(ProcessState state, capture());
  state.threads = states_;
  DROVER_TRY(state.limits, memory_limits_of(pid_));
  process_->actions = state.actions;
  process_->kept_pages = argument_pages(state.memory);
  DROVER_TRY(areas_, read_memory_areas(pid_));
  DROVER_CHECK(check_memory(areas_));
  DROVER_CHECK(check_no_shared_robust_futex(threads_, areas_, process_->memory));
  DROVER_TRY(process_->clock_offsets,
             take_over_clock_offsets(process_->memory, areas_, state.threads));
  state.home_takes_guards = process_->pages->knows_guards() && !has_locked_memory(areas_);
  auto areas = without(areas_, scratch_.range());
  DROVER_TRY(const Layout layout, lay_out(areas, state.memory.brk));
  DROVER_CHECK(trace_.step("deputy.outbound.captured"));

  if (sender_.pre_copy() && !sender_.pre_copy()->is_withdrawn()) DROVER_CHECK(track_writes());
  const PageSet tracked(tracked_.ranges());
  writes_.emplace(*process_, areas, tracked, states_);
  const PageSet kin(shared_with_kin(areas));
  const auto read = [&](ForeignAddress at, std::span<std::byte> into) {
    if (process_->view) return process_->view->read_leaving(at, into, *process_->pages);
    return kin.overlaps({at, at + into.size()}) ? process_->memory.read_unpinned(at, into)
                                                : process_->memory.read(at, into);
  };
  DROVER_CHECK(sender_.complete({
      .pid = pid_,
      .pages = &*process_->pages,
      .areas = &areas,
      .layout = &layout,
      .state = &state,
      .read = read,
      .borrow = [this] { return borrow(leader()); },
      .zeros = ZeroPages::kLeftOut,
      .also = process_->contents.holes_now_clean(areas, *process_->pages),
      .shared = sender_.pre_copy() ? nullptr : shared_pages(),
      .before_pages = [this]() -> Status {
        if (!view_can_wait()) DROVER_CHECK(begin_view());
        writes_->begin();
        return tracked_.forget_writes();
      },
      .after_pages = [this] { return trace_.step("deputy.outbound.pages-sent"); },
  }));
  DROVER_CHECK(link_.send(FrameType::kImageEnd));
  writes_->watch_marks(tracked - written_by_kernel());
  if (order_.keep_memory()) process_->kept_state = std::move(state);
  return trace_.step("deputy.outbound.image-sent");
}

Status Outbound::track_writes() {
  DROVER_TRY(Injection injection, borrow(leader()));
  Status begun = tracked_.begin(injection, areas_, scratch_.range());
  again_without_pre_copy_ = !begun;
  DROVER_CHECK(injection.end());
  return begun;
}

/// Sends the contents that the guest lacks for it.
Result<Layout> Outbound::lay_out(std::vector<MemoryArea>& areas, std::uint64_t brk) {
  if (std::ranges::any_of(areas, may_be_under_own_key)) {
    DROVER_TRY(Injection injection, borrow(leader()));
    DROVER_CHECK(leave_out_own_keys(areas, injection, scratch_));
    DROVER_CHECK(injection.end());
  }
  // First, for to unmap a file that was open for writing looks like a change to it.
  process_->watch->keep_only(areas);
  for (const FileNumbers& file : process_->watch->catch_up())
    process_->contents.forget_file(file.device, file.inode);
  DROVER_CHECK(contents_.send_rest(areas));
  if (process_->watch->has_changed(FileHolder::Scope::kAll))
    return try_again("a file that it has mapped changed during the migration; try again");
  DROVER_TRY(Layout layout, layout_of(areas, process_->contents, scratch_));
  layout.brk = brk;
  note_shared_objects(areas, layout);
  for (const MemoryArea& area : areas)
    if (may_be_unshared(area) && !area.stays_home) process_->moved_shared.add(area.range);
  DROVER_CHECK(note_guards(*process_->pages, areas, layout));
  if (has_locked_memory(areas_) && !can_drop_locked_memory())
    return unmovable("it has locked memory, which cannot leave a home before Linux 5.18");
  if (!layout.guards.empty() && has_locked_memory(areas_))
    return unmovable("it has both guard regions and locked memory");
  return layout;
}

/// From here on others write nothing into its memory that would be lost.
Status Outbound::begin_view() {
  if (order_.keep_memory()) return {};
  DROVER_TRY(Injection injection, borrow(leader()));
  auto view = MemoryView::over(injection, process_->memory, scratch_, link_.channel(), areas_);
  DROVER_CHECK(injection.end());
  if (!view) {
    log_info("job {}: its memory will not be visible to other processes: {}", trace_.job(),
             view.error().message());
    return {};
  }
  process_->view = *std::move(view);
  note_covered();
  return process_->view->hold_writers(written_by_kernel());
}

void Outbound::note_covered() {
  for (MemoryArea& area : areas_)
    area.flags.userfault = process_->view && process_->view->covers(area.range.start);
}

// glibc's rseq area ends with its thread's stack: the next page is another mapping's.
PageSet Outbound::written_by_kernel() const {
  PageSet pages;
  for (const ThreadState& thread : states_) {
    if (thread.rseq.size == 0) continue;
    const ForeignAddress first(thread.rseq.pointer / kPageSize * kPageSize);
    const ForeignAddress last((thread.rseq.pointer + thread.rseq.size - 1) / kPageSize * kPageSize);
    pages.add({first, last + kPageSize});
  }
  return pages;
}

/// What the guest says of the image. Its user, who may lose patience first, may kill the process.
Result<Frame> Outbound::await_answer() {
  const auto deadline = link_.clock().now() + kBuildPatience;
  for (;;) {
    DROVER_TRY(const std::optional<Frame> answer, link_.receive());
    if (answer) return *answer;
    const auto patience = link_.clock().until(deadline);
    if (patience.count() == 0)
      return Error{ETIMEDOUT, "wait for the guest supervisor to confirm the image"};
    for (LeavingThread& thread : threads_) {
      DROVER_TRY(const bool there, thread.is_there());
      if (!there) return process_gone("the process has exited");
    }
    link_.wait(std::min(kGlance, patience));
  }
}

Status Outbound::agree() {
  DROVER_TRY(const Frame answer, await_answer());
  if (answer.type == type(FrameType::kFailed)) return failure_of(answer);
  if (answer.type != type(FrameType::kReady))
    return malformed("unexpected reply from the guest supervisor");
  return trace_.step("deputy.outbound.ready");
}

// The commit. From here on a hollow process without a tracer would be lost, so it dies with us.
// Until the body is known to run, P still has all it had: if something goes wrong, the epoch is
// over, and P goes on once the body has surely ended.
Status Outbound::commit() {
  if (hooks_.before_commit) DROVER_CHECK(hooks_.before_commit());
  DROVER_CHECK(set_options(PTRACE_O_TRACESYSGOOD | PTRACE_O_EXITKILL));
  Status committed = link_.commit(
      {.stopped = process_->stopped, .confirm = [this] { return shut_out_writers(); }});
  committed_ = committed_ || committed.ok();
  if (!committed_) DROVER_CHECK(set_options(PTRACE_O_TRACESYSGOOD));
  return committed;
}

// From here on another process's write waits for the view, or fails. One that came before undoes
// the move.
Status Outbound::shut_out_writers() {
  const auto began = link_.clock().now();
  DROVER_CHECK(clear_all_registrations());
  BarredMemory barred;
  Status outcome = bar_and_check(barred);
  if (outcome) outcome = set_tracked_aside();
  // As by a freeze of its control group: the body has heard nothing of us meanwhile.
  if (outcome && link_.clock().now() - began > kLease / 4) {
    again_without_pre_copy_ = true;
    outcome = try_again("it was held up at the end of the move; try again");
  }
  if (outcome) return {};
  // P without its memory must never run.
  if (!tracked_.put_back(leader(), scratch_) ||
      !barred.open(leader(), scratch_, process_->memory) || !restore_all_registrations())
    committed_ = true;
  return outcome;
}

Status Outbound::bar_and_check(BarredMemory& barred) {
  std::vector<ForeignRange> but;
  if (!order_.keep_memory()) {
    but = tracked_.ranges();
    writes_->watch_marks({});  // these are checked once they are aside
  }
  DROVER_CHECK(barred.bar(leader(), scratch_, process_->memory, areas_, but, process_->kept_pages));
  // Before Linux 6.7 shared memory has to stay writable until MADV_REMOVE has dropped it
  // (madvise_remove in mm/madvise.c).
  if (kernel_is_at_least(6, 7))
    DROVER_CHECK(
        barred.bar_shared(leader(), scratch_, process_->memory, areas_, process_->moved_shared));
  return writes_->check_none();
}

Status Outbound::set_tracked_aside() {
  if (tracked_.ranges().empty() || order_.keep_memory()) return {};
  const auto written = tracked_.set_aside(leader(), scratch_, written_by_kernel());
  if (written && written->empty()) return {};
  again_without_pre_copy_ = true;
  return written ? other_writer() : written.error();
}

Status Outbound::restore_all_registrations() {
  auto state = states_.begin();
  for (const LeavingThread& thread : threads_) {
    DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), scratch_));
    DROVER_CHECK(injection.call_all(process_->memory, registrations(*state++)));
    DROVER_CHECK(injection.end());
  }
  return {};
}

Status Outbound::set_options(unsigned long options) const {
  for (const LeavingThread& thread : threads_) DROVER_CHECK(thread.thread().set_options(options));
  return {};
}

Status Outbound::hollow_out() {
  DROVER_CHECK(clear_all_registrations());
  if (!order_.keep_memory()) DROVER_CHECK(drop_memory());
  if (tracked_.tracker() != nullptr && !process_->leftovers.empty())
    process_->leftovers.add(std::move(*tracked_.tracker()));
  tracked_.end();
  DROVER_CHECK(trace_.step("deputy.outbound.memory-dropped"));
  std::size_t number = 0;
  for (const LeavingThread& thread : threads_) {
    const Registers& registers = states_[number].registers;
    process_->threads.emplace_back(thread.thread(), process_->memory, scratch_.of_thread(number++),
                                   registers, thread.in_group_stop());
    const InnerIds& ids = process_->threads.back().inner();
    if (is_in_forwarded_call(registers, ids.pid)) process_->in_calls.push_back(ids.tid);
  }
  if (order_.keep_memory()) note_covered();
  process_->held.find_memory_descriptors();
  return process_->bar_what_is_not_shown(areas_);
}

Status Outbound::clear_all_registrations() {
  if (!std::exchange(has_registrations_, false)) return {};
  auto state = states_.begin();
  for (const LeavingThread& thread : threads_) {
    DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), scratch_));
    DROVER_CHECK(clear_registrations(injection, process_->memory, *state++));
    DROVER_CHECK(injection.end());
  }
  return {};
}

// What is set aside leaves its area as it was, but empty.
Status Outbound::drop_memory() {
  // The body's calls wait for this. Not before the commit, when P would keep it should we die.
  const Precedence first(leader().tid());
  DROVER_TRY(Injection injection, Injection::trapping(leader(), scratch_));
  const PageSet tracked(tracked_.ranges());
  if (!tracked.empty()) {
    DROVER_CHECK(tracked_.cover(injection, areas_));
    note_covered();
    DROVER_CHECK(tracked_.leave_over(PageSet(shared_with_kin(areas_))));
  }
  DROVER_TRY(process_->kin,
             ForkedMemory::set_aside(injection, process_->memory, *process_->pages, areas_,
                                     scratch_.range(), process_->kept_pages, tracked));
  for (MemoryArea& area : areas_)
    if (tracked.contains(area.range)) area.resident = 0;
  DROVER_CHECK(
      MemoryDrop(areas_, scratch_, process_->kept_pages).drop_all(injection, process_->memory));
  DROVER_CHECK(injection.end());
  return process_->view ? process_->view->let_writers_on(process_->kept_pages) : Status{};
}

void Outbound::undo() {
  // Both end before it runs, and writes or maps memory itself.
  tracked_.end();
  process_->view.reset();
  Status outcome;
  const bool has_scratch = scratch_.exists();
  if (const auto held = has_scratch ? threads_.front().hold() : Result<bool>(false);
      held && *held) {
    const ThreadState& state = states_.front();
    outcome = remove_scratch(leader(), process_->memory, scratch_);
    if (outcome) outcome = leader().set_registers(state.registers);
    if (outcome) outcome = leader().set_signal_mask(state.mask);
  }
  if (const Status let_go = let_go_all(threads_); !let_go) outcome = let_go;
  if (!outcome)
    log_error("job {}: cannot roll back the move: {}", trace_.job(), outcome.error().message());
}

}  // namespace drover

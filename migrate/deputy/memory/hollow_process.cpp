#include "migrate/deputy/memory/hollow_process.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <cstddef>
#include <ctime>
#include <utility>

#include "common/keepalive.h"
#include "common/log.h"
#include "common/process/injection/memory_calls.h"
#include "common/process/injection/returning_call.h"
#include "common/process/threads/queued_signal.h"
#include "common/process/tracing/tracer.h"
#include "migrate/deputy/memory/signal_actions.h"
#include "migrate/image/area_mapping.h"
#include "migrate/image/guard_regions.h"
#include "migrate/image/shared_memory.h"
#include "migrate/image/shared_objects.h"
#include "remote-syscall/home/signals/returned_signals.h"

namespace drover {
namespace {

constexpr int kMadvDontneedLocked = 24;  // Linux 5.18
constexpr std::uint64_t kDropPiece = 16 << 20;
constexpr std::size_t kMostDropCalls = 64;  // of one piece
constexpr std::chrono::seconds kThreadEndPatience{1};
constexpr std::chrono::seconds kRoomPatience{2};

/// Whether a signal that was taken from a thread goes back to the process. It is that thread's,
/// unless the program has made the thread block it since; what a handler blocks comes at its end.
bool is_to_process(const siginfo_t& info, const ThreadState& thread, pid_t process) {
  const SignalMask blocked = thread.mask & ~thread.blocked_by_handlers;
  return !is_for_thread(info, process) && (blocked & signal_bit(info.si_signo)) != 0;
}

/// What a view of the memory covers is a mapping of its own only as long as there is that view.
std::vector<MemoryArea> as_without_view(std::vector<MemoryArea> areas) {
  std::vector<MemoryArea> joined;
  bool last_covered = false;
  for (MemoryArea& area : areas) {
    const bool covered = std::exchange(area.flags.userfault, false);
    if (!joined.empty() && covered != last_covered && area.anonymous()) {
      MemoryArea& last = joined.back();
      const auto kind = [](const MemoryArea& a) {
        return std::tie(a.protection, a.protection_key, a.name, a.flags);
      };
      if (last.range.end == area.range.start && last.anonymous() && kind(last) == kind(area)) {
        last.range.end = area.range.end;
        continue;
      }
    }
    last_covered = covered;
    joined.push_back(std::move(area));
  }
  return joined;
}

/// Whether P does without what is in this area while the process is away. Whatever is so little
/// that others may have it stays.
bool is_dropped(const MemoryArea& area) {
  if (area.special()) return false;
  return !area.shared || (is_unnamed_memory(area) && area.range.size() > kMostMemoryAtHome);
}

/// An anonymous mapping passes its commit charge and its lock on to what it grows by.
bool can_grow_into(const MemoryArea& have, const Area& want) {
  if (want.kind != AreaKind::kAnonymous) return want.kind == AreaKind::kContent;
  const bool is_charged = (want.protection & PROT_WRITE) != 0 || (want.flags & Area::kCharged) != 0;
  constexpr std::uint32_t kOtherKinds =
      Area::kWasShared | Area::kStaysHome | Area::kLocked | Area::kNoReserve;
  return is_charged && have.flags.account && ((area_flags(have) | want.flags) & kOtherKinds) == 0;
}

bool is_about_to_clone_process(const Registers& registers) {
  return restarted(registers).rax == SYS_clone &&
         (registers.rdi & (CLONE_VM | CLONE_THREAD)) == CLONE_VM;
}

template <class T>
auto at_address(const std::vector<T>& list, ForeignAddress a) -> const T* {
  const auto it =
      std::partition_point(list.begin(), list.end(), [&](const T& t) { return t.range.end <= a; });
  return it != list.end() && it->range.contains(a) ? &*it : nullptr;
}

}  // namespace

Status inject(const HollowThread& thread, const std::function<Status(Injection&)>& use) {
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  DROVER_CHECK(use(injection));
  return injection.end();
}

Status unmap(Injection& injection, ForeignRange range) {
  const auto unmapped = injection.call(call_to_unmap(range));
  return unmapped ? Status{} : Status(unmapped.error());
}

MemoryDrop::MemoryDrop(std::vector<MemoryArea> areas, const Scratch& scratch, ForeignRange kept,
                       const std::vector<ForeignRange>& aside) {
  PageSet staying(aside);
  staying.add(scratch.range());
  staying.add(kept);
  for (const MemoryArea& area : without(std::move(areas), staying))
    if (is_dropped(area)) add(area);
  std::ranges::reverse(pieces_);
}

void MemoryDrop::add(const MemoryArea& area) {
  // What was only read has the kernel's zero page, which does not count as resident. Left there, it
  // would hide what the body writes, and be in the way of what comes home.
  // Shared memory has been filled by being read for the move.
  const std::uint64_t least = (area.anonymous() || area.shared) && !area.flags.locked ? 1 : 0;
  const std::uint64_t count = std::max((area.resident + kDropPiece - 1) / kDropPiece, least);
  if (count == 0) return;
  const std::uint64_t size =
      std::max(area.range.size() / count / kPageSize * kPageSize, kDropPiece);
  const int advice = area.shared         ? MADV_REMOVE
                     : area.flags.locked ? kMadvDontneedLocked
                                         : MADV_DONTNEED;
  // The kernel does not remove it then: it is written over at homecoming.
  if (area.shared && (area.flags.locked || (area.protection & PROT_WRITE) == 0)) return;
  for (ForeignAddress at = area.range.start; at < area.range.end;) {
    const ForeignAddress end = at + std::min(size, area.range.end - at);
    pieces_.push_back({{at, end}, advice, std::min(area.resident, kDropPiece)});
    at = end;
  }
}

Status MemoryDrop::drop_next(Injection& injection, const ForeignMemory& memory) {
  std::vector<InjectedCall> calls;
  std::uint64_t resident = 0;
  for (auto piece = pieces_.rbegin();
       piece != pieces_.rend() && calls.size() < kMostDropCalls && resident < kDropPiece; ++piece) {
    calls.push_back(call_to_advise(piece->range, piece->advice));
    resident += piece->resident;
  }
  DROVER_TRY(const CallsMade made, injection.call_while_good(memory, calls));
  pieces_.resize(pieces_.size() - made.good);
  if (made.failure) return {};
  // A memfd may be sealed against it (fcntl(2), F_SEAL_WRITE): it is written over at homecoming.
  const bool sealed = pieces_.back().advice == MADV_REMOVE && made.failure.error().code == EPERM;
  if (!sealed) return made.failure;
  pieces_.pop_back();
  return {};
}

// For an empty range the kernel checks only the advice (madvise(2), "Notes").
bool can_drop_locked_memory() { return ::madvise(nullptr, 0, kMadvDontneedLocked) == 0; }

Status MemoryDrop::drop_all(Injection& injection, const ForeignMemory& memory) {
  while (!done()) DROVER_CHECK(drop_next(injection, memory));
  return {};
}

Status remove_scratch(const TracedThread& thread, const ForeignMemory& memory,
                      const Scratch& scratch) {
  DROVER_TRY(Injection injection, Injection::returning(thread, memory));
  DROVER_CHECK(unmap(injection, scratch.range()));
  return injection.end();
}

// Nothing changes the flags of P's mappings. Those that are newer than the pre-copy are ours, or
// semaphores that the body has opened meanwhile, of whose flags only the right to write matters.
Result<std::vector<MemoryArea>> HomeRebuild::all_areas() const {
  if (pre_copied_.places.empty()) return read_memory_areas(memory_->pid());
  DROVER_TRY(auto all, read_mappings(memory_->pid()));
  const PageSet staged(pre_copied_.places);
  std::erase_if(all, [&](const MemoryArea& area) { return staged.contains(area.range); });
  all = with_flags_of(std::move(all), pre_copied_.areas);
  for (MemoryArea& area : all) {
    area.resident = std::max(area.resident, kPageSize);
    if ((area.protection & PROT_WRITE) != 0) area.flags.may_write = true;
  }
  return all;
}

Result<std::vector<MemoryArea>> HomeRebuild::areas() const {
  DROVER_TRY(auto all, all_areas());
  std::erase_if(all, [](const MemoryArea& a) { return a.special(); });
  PageSet ours(kin_->places());
  ours.add(PageSet(held_->places()));
  ours.add(thread_->scratch().range());
  return as_without_view(without(std::move(all), ours));
}

HomeRebuild::~HomeRebuild() {
  if (const Status undone = limits_.undo(); !undone) {
    log_warn("cannot restore the limits of process {}: {}", memory_->pid(),
             undone.error().message());
  }
}

Status HomeRebuild::lay_out(const Layout& layout, PreCopied pre_copied) {
  pre_copied_ = std::move(pre_copied);
  std::vector<ForeignRange> staying = held_->places();
  staying.push_back(kept_);
  DROVER_CHECK(limits_.lift(layout, staying));
  DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
  DROVER_TRY(const auto filled, all_areas());
  DROVER_CHECK(
      MemoryDrop(filled, thread_->scratch(), kept_, kin_->places()).drop_all(injection, *memory_));
  DROVER_CHECK(held_->make_way(injection, layout));
  DROVER_CHECK(remove_guards(injection, *pages_, PageSet(pre_copied_.places)));
  DROVER_CHECK(kin_->fit(injection, layout.areas, std::bind_front(&HomeRebuild::same_backing, this),
                         pre_copied_.before_kin_drop));
  DROVER_TRY(const std::uint64_t brk, injection.call("brk", SYS_brk, {layout.brk}));
  if (brk != layout.brk) return unmovable("no room for its heap on the home node");
  DROVER_CHECK(kin_->map_for_merging(injection, layout.areas));
  DROVER_TRY(auto before, areas());
  DROVER_CHECK(grow_stack(injection, layout, before));

  DROVER_TRY(const auto have, areas());
  areas_ = split_views_like(layout.areas, have);
  guards_ = layout.guards;
  // What P shares cannot be mapped again, and P needs it to serve on if this fails.
  if (std::ranges::any_of(areas_, [&](const Area& want) {
        return (want.flags & (Area::kStaysHome | Area::kOfSharedObject)) != 0 &&
               kept_for(want, have) == nullptr;
      }))
    return unmovable("it has remapped shared memory to another address");
  DROVER_CHECK(unmap_all_but_kept(injection, have));
  for (const Area& want : areas_) {
    const MemoryArea* kept = kept_for(want, have);
    if (kept) {
      DROVER_CHECK(grow_to(injection, *kept, want.range));
      DROVER_CHECK(change_area(injection, *kept, want));
    } else if (want.kind == AreaKind::kContent) {
      DROVER_CHECK(map_content(injection, want));
    } else {
      DROVER_CHECK(map_area(injection, want, -1));
    }
  }
  DROVER_CHECK(injection.end());
  if (view_ == nullptr) return {};
  DROVER_TRY(const auto laid_out, all_areas());
  view_->cover(laid_out, kin_->places());
  return {};
}

Status HomeRebuild::put_kin_back() {
  if (kin_->places().empty()) return {};
  const WritePages write = [this](ForeignAddress at, ByteView pages) {
    return view_ != nullptr ? view_->put(at, pages) : memory_->write(at, pages);
  };
  return inject(*thread_, [&](Injection& injection) { return kin_->put_back(injection, write); });
}

// An area that is to be there stays one mapping: calls such as mremap(2) refuse a range that
// two share. So it is kept only where it lies in one mapping of the same memory, or begins in one
// that can grow: a file may be gone by now, and a new anonymous mapping would lack the anon_vma of
// its neighbors.
const MemoryArea* HomeRebuild::kept_for(const Area& want,
                                        const std::vector<MemoryArea>& have) const {
  const MemoryArea* area = at_address(have, want.range.start);
  const bool fits = area && (want.range.end <= area->range.end || can_grow_into(*area, want));
  return fits && same_backing(want.range.start, *area, want) ? area : nullptr;
}

Status HomeRebuild::unmap_all_but_kept(Injection& injection, const std::vector<MemoryArea>& have) {
  auto want = areas_.cbegin();
  for (const MemoryArea& area : have) {
    ForeignAddress at = area.range.start;
    const auto unmap_to = [&](ForeignAddress end) -> Status {
      return at < end ? unmap(injection, {at, end}) : Status{};
    };
    while (want != areas_.cend() && want->range.start < area.range.end) {
      if (kept_for(*want, have) == &area) {
        DROVER_CHECK(unmap_to(want->range.start));
        at = want->range.end;
      }
      if (want->range.end > area.range.end) break;
      ++want;
    }
    DROVER_CHECK(unmap_to(area.range.end));
  }
  return {};
}

// What was behind it is unmapped already.
Status HomeRebuild::grow_to(Injection& injection, const MemoryArea& kept, ForeignRange want) {
  if (want.end <= kept.range.end) return {};
  const ForeignAddress last(kept.range.end.value() - kPageSize);  // the view may split the rest
  const auto grown =
      injection.call("mremap", SYS_mremap, {last.value(), kPageSize, want.end - last, 0});
  return grown ? Status{} : Status(grown.error());
}

// Only a write by the process itself makes the kernel grow a stack.
Status HomeRebuild::grow_stack(Injection& injection, const Layout& layout,
                               const std::vector<MemoryArea>& areas) {
  for (const Area& want : layout.areas) {
    if (want.kind != AreaKind::kStack) continue;
    for (const MemoryArea& have : areas) {
      if (have.flags.grows_down && have.range.end > want.range.start &&
          have.range.start > want.range.start && have.range.end <= want.range.end) {
        if (view_) DROVER_CHECK(view_->uncover(have.range));
        DROVER_CHECK(injection.call("getrandom", SYS_getrandom, {want.range.start.value(), 1, 0}));
      }
    }
  }
  return {};
}

// Of the same kind, too: what no call changes in a mapping is had by making a new one.
bool HomeRebuild::same_backing(ForeignAddress at, const MemoryArea& have, const Area& want) const {
  const std::uint32_t flags = area_flags(have);
  if (want.kind != AreaKind::kContent) {
    constexpr std::uint32_t kHugeAdvice = Area::kHugePage | Area::kNoHugePage;
    if ((want.flags & Area::kWasShared) != 0) return have.shared && have.flags.may_write;
    const bool advice_stays = (flags & kHugeAdvice) != 0 && (want.flags & kHugeAdvice) == 0;
    return !have.file_backed() && !advice_stays &&
           have.flags.grows_down == (want.kind == AreaKind::kStack) &&
           (flags & Area::kDroppable) == (want.flags & Area::kDroppable);
  }
  if (want.content >= contents_->all().size()) return false;
  const Content& content = contents_->all()[want.content];
  return have.file_backed() && have.device == content.device && have.inode == content.inode &&
         (flags & Area::kWasShared) == (want.flags & Area::kWasShared) &&
         have.file_offset + (at - have.range.start) ==
             content.file_offset + want.content_offset + (at - want.range.start);
}

// Of a mapping that the process has left with, and has moved or split off while away, the file is
// opened again, and must still be the one that was mapped.
Status HomeRebuild::map_content(Injection& injection, const Area& want) {
  if (held_->has(want.content)) return held_->map_area(injection, want);
  if (want.content >= contents_->all().size()) return malformed("layout: unknown content");
  const Content& content = contents_->all()[want.content];
  const ForeignAddress at = thread_->scratch().data();
  DROVER_CHECK(memory_->write(at, as_bytes(content.path + '\0')));
  const auto at_cwd = static_cast<std::uint64_t>(AT_FDCWD);
  // Whatever stands there by now: a FIFO, say, is not waited for.
  DROVER_TRY(const std::uint64_t fd,
             injection.call(("open " + content.path).c_str(), SYS_openat,
                            {at_cwd, at.value(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0}));
  struct stat st {};
  const std::string link = "/proc/" + std::to_string(memory_->pid()) + "/fd/" + std::to_string(fd);
  Status result;
  if (stat(link.c_str(), &st) != 0 || st.st_ino != content.inode) {
    result = unmovable(content.path + " was replaced after it was mapped");
  } else {
    const std::uint64_t shared = want.flags & Area::kWasShared ? MAP_SHARED : MAP_PRIVATE;
    const auto mapped = injection.call(
        "mmap", SYS_mmap,
        {want.range.start.value(), want.range.size(), want.protection, shared | MAP_FIXED_NOREPLACE,
         fd, content.file_offset + want.content_offset});
    MemoryArea plain;
    plain.protection = static_cast<int>(want.protection);
    result = mapped ? change_area(injection, plain, want) : Status(mapped.error());
  }
  DROVER_CHECK(injection.call("close", SYS_close, {fd}));
  return result;
}

const HollowThread* HomeRebuild::living(pid_t tid) const {
  for (const HollowThread& thread : *threads_) {
    if (thread.inner_tid() == tid && thread.state() != HollowThread::State::kGone) return &thread;
  }
  return nullptr;
}

Status HomeRebuild::load(const ProcessState& state) {
  const auto gone = [](const HollowThread& t) { return t.state() == HollowThread::State::kGone; };
  const auto living_threads = threads_->size() - std::ranges::count_if(*threads_, gone);
  if (state.threads.size() != static_cast<std::size_t>(living_threads)) {
    return malformed("the threads in the image do not match those of the process");
  }
  for (const ThreadState& t : state.threads) {
    const HollowThread* thread = living(t.tid);
    if (!thread) return malformed("the threads in the image do not match those of the process");
    DROVER_CHECK(load_thread(*thread, t));
  }
  DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
  DROVER_TRY(const std::int64_t now,
             read_clock(injection, *memory_, thread_->scratch(), CLOCK_MONOTONIC));
  if (state.monotonic_ns - now > kMostClockAhead) {
    return refusal("its clock is too far ahead to wait for");
  }
  DROVER_CHECK(protect_filled(injection, areas_));
  DROVER_CHECK(install_guards(injection, *pages_, guards_));
  DROVER_CHECK(load_actions(injection, *memory_, thread_->scratch().data(), state.actions));
  return injection.end();
}

Status HomeRebuild::load_thread(const HollowThread& thread, const ThreadState& state) const {
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  stack_t stack = state.alternate_stack;
  if (stack.ss_sp == nullptr) stack.ss_flags = SS_DISABLE;
  const ForeignAddress at = thread.scratch().data();
  DROVER_CHECK(memory_->write_record(at, stack));
  DROVER_CHECK(injection.call("sigaltstack", SYS_sigaltstack, {at.value(), 0}));
  return injection.end();
}

// First what another node has said of the threads, which may be refused. The signals last: after
// them comes only what fails if P ends, and then nobody gets them.
Status HomeRebuild::finish(const ProcessState& state) {
  for (const ThreadState& t : state.threads) {
    const TracedThread& thread = living(t.tid)->thread();
    DROVER_CHECK(thread.set_extended_state(t.extended_state));
    DROVER_CHECK(thread.set_registers(t.registers));
  }
  DROVER_CHECK(wait_for_clocks(state));
  DROVER_CHECK(register_and_send(state));
  DROVER_CHECK(release_held_files());
  DROVER_CHECK(limits_.put_back());
  DROVER_CHECK(ignore_traps_again(thread_->thread(), *memory_, thread_->scratch().data(),
                                  state.actions[SIGTRAP - 1]));
  DROVER_CHECK(remove_scratch(thread_->thread(), *memory_, thread_->scratch()));
  first_.clear();  // while P would still end with us: nobody else would take that back
  for (const ThreadState& t : state.threads) {
    const TracedThread& thread = living(t.tid)->thread();
    DROVER_CHECK(thread.set_signal_mask(t.mask));
    if (!kept_stopped_.contains(thread.tid()))
      DROVER_CHECK(thread.set_options(PTRACE_O_TRACESYSGOOD));
  }
  let_go_threads(state);
  return {};
}

// From the first on that is let go the program runs, and may end the others, by execve(2), say,
// which waits until we have heard of their ends.
void HomeRebuild::let_go_threads(const ProcessState& state) const {
  std::list<TracedThread> threads;
  std::vector<Result<ThreadToFree>> prepared;
  for (const ThreadState& t : state.threads) {
    const HollowThread* hollow = living(t.tid);
    if (kept_stopped_.contains(hollow->tid())) continue;
    TracedThread& thread = threads.emplace_back(hollow->thread());
    prepared.push_back(hollow->in_group_stop() ? ThreadToFree(thread)
                                               : ThreadToFree::prepare(thread, *memory_));
  }
  // The first to run may have a child trace the others, as the leak check of sanitizers does. The
  // end of our thread frees them all at once, but then any of them may take a signal first.
  const bool together =
      threads.size() > 1 && kept_stopped_.empty() &&
      (!handles_outside_signals(memory_->pid()) ||
       std::ranges::any_of(state.threads, is_about_to_clone_process, &ThreadState::registers));
  auto next = prepared.begin();
  for (const TracedThread& thread : threads) {
    const Result<ThreadToFree>& ready = *next++;
    if (together && ready && ready->is_only_detached()) continue;
    if (!ready || !ready->let_go()) static_cast<void>(thread.wait_within(kThreadEndPatience));
  }
}

// Not before: after a homecoming that fails, the next one needs them.
Status HomeRebuild::release_held_files() {
  if (held_->places().empty()) return {};
  return inject(*thread_, [this](Injection& injection) { return held_->release_all(injection); });
}

Status HomeRebuild::register_and_send(const ProcessState& state) {
  const bool alone = state.threads.size() == 1;
  std::vector<siginfo_t> of_process;
  for (const ThreadState& t : state.threads) {
    for (const siginfo_t& info : t.undelivered) {
      if (!alone && is_to_process(info, t, thread_->inner().pid)) of_process.push_back(info);
    }
  }
  struct Done {
    Injection injection;
    const ThreadState* state;
    ReturnedSignals signals;
  };
  std::list<Done> done;
  Status outcome;
  for (const ThreadState& t : state.threads) {
    const HollowThread& thread = *living(t.tid);
    DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
    Done& now =
        done.emplace_back(Done{std::move(injection), &t, ReturnedSignals(thread, *memory_, alone)});
    std::vector<siginfo_t> own = t.undelivered;
    if (!alone) {
      std::erase_if(
          own, [&](const siginfo_t& info) { return is_to_process(info, t, thread_->inner().pid); });
    }
    outcome = now.injection.call_all(*memory_, registrations(t));
    if (outcome) {
      const bool leads = &thread == thread_;
      outcome = now.signals.send(now.injection, leads ? of_process : std::vector<siginfo_t>(), own);
      if (outcome) outcome = await_room(now.injection, now.signals);
    }
    if (!outcome) break;
  }
  for (Done& one : done) {
    if (!outcome) {
      DROVER_CHECK(one.signals.take_back(one.injection));
      displaced_.push_back({one.state->tid, one.signals.rest()});
      ThreadState made = *one.state;
      DROVER_TRY(made.rseq, living(made.tid)->thread().rseq());
      DROVER_CHECK(clear_registrations(one.injection, *memory_, made));
    }
    DROVER_CHECK(one.injection.end());
  }
  return outcome;
}

// Not for long, for the process stands still meanwhile. It can be killed.
Status HomeRebuild::await_room(Injection& injection, ReturnedSignals& signals) {
  constexpr timespec kPause{0, 10'000'000};
  const auto deadline = std::chrono::steady_clock::now() + kRoomPatience;
  while (!signals.rest().empty()) {
    if (std::chrono::steady_clock::now() > deadline) {
      return try_again("too many pending signals; try again");
    }
    nanosleep(&kPause, nullptr);
    DROVER_CHECK(signals.send_rest(injection));
  }
  return {};
}

// The coarse clock is behind the other one by up to a tick, at home by another part of it.
Status HomeRebuild::wait_for_clocks(const ProcessState& state) const {
  DROVER_TRY(Injection injection, Injection::trapping(thread_->thread(), thread_->scratch()));
  const std::pair<clockid_t, std::int64_t> clocks[] = {{CLOCK_MONOTONIC, state.monotonic_ns},
                                                       {CLOCK_MONOTONIC_COARSE, state.coarse_ns}};
  for (const auto& [clock, reached] : clocks) {
    for (;;) {
      DROVER_TRY(const std::int64_t now,
                 read_clock(injection, *memory_, thread_->scratch(), clock));
      if (now >= reached) break;
      keep_alive();
      const timespec pause{0, std::min<std::int64_t>(reached - now, 500'000'000)};
      nanosleep(&pause, nullptr);
    }
  }
  return injection.end();
}

}  // namespace drover

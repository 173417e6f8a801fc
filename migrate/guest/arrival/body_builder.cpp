#include "migrate/guest/arrival/body_builder.h"

#include <asm/prctl.h>
#include <linux/sched.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstddef>
#include <cstring>

#include "common/keepalive.h"
#include "common/process/injection/memory_calls.h"
#include "common/process/injection/new_thread.h"
#include "common/process/injection/taken_descriptor.h"
#include "common/process/memory/memory_map.h"
#include "migrate/guest/arrival/body_cpus.h"
#include "migrate/guest/code/saved_states.h"
#include "migrate/guest/code/vdso_stand_in.h"
#include "migrate/image/area_mapping.h"
#include "migrate/image/capture.h"
#include "migrate/image/guard_regions.h"
#include "migrate/image/protection_keys.h"
#include "migrate/image/registrations.h"
#include "migrate/image/shared_objects.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"
#include "remote-syscall/guest/memory/body_limits.h"
#include "remote-syscall/table/filter.h"

namespace drover {
namespace {

constexpr int kArchReqXcompPerm = 0x1023;
constexpr int kXfeatureTileData = 18;
constexpr std::uint64_t kHoleAlignment = 1 << 20;

/// Room of `size` bytes that neither the process nor the blank has mapped.
ForeignRange find_hole(const Layout& layout, const std::vector<MemoryArea>& own,
                       std::uint64_t size) {
  std::vector<ForeignRange> taken{layout.scratch};
  for (const Area& a : layout.areas) taken.push_back(a.range);
  for (const SpecialArea& s : layout.specials) taken.push_back(s.range);
  for (const MemoryArea& m : own) taken.push_back(m.range);
  std::ranges::sort(taken, {}, &ForeignRange::start);
  ForeignAddress at(1ULL << 32);
  for (const ForeignRange& t : taken) {
    if (t.overlaps({at, at + size}))
      at = ForeignAddress((t.end.value() + kHoleAlignment) / kHoleAlignment * kHoleAlignment);
  }
  return {at, at + size};
}

std::vector<MemoryArea> movable_specials(const std::vector<MemoryArea>& areas) {
  std::vector<MemoryArea> specials;
  for (const MemoryArea& a : areas) {
    if (a.special() && a.name != "[vsyscall]") specials.push_back(a);
  }
  return specials;
}

/// As few ranges as cover all other areas.
std::vector<ForeignRange> between_specials(const std::vector<MemoryArea>& areas) {
  std::vector<ForeignRange> ranges;
  bool goes_on = false;
  for (const MemoryArea& area : areas) {
    if (!area.special() && goes_on) ranges.back().end = area.range.end;
    if (!area.special() && !goes_on) ranges.push_back(area.range);
    goes_on = !area.special();
  }
  return ranges;
}

/// The kernel writes these at any time, and ends a process whose it cannot write.
Status check_kernel_reaches(const Body& body, const ThreadState& thread) {
  const auto is_at_home = [&](std::uint64_t start, std::uint64_t size) {
    return body.has_at_home({ForeignAddress(start), ForeignAddress(start + size)});
  };
  const stack_t& for_signals = thread.alternate_stack;
  if (is_at_home(thread.registers.rsp - 1, 1) ||
      is_at_home(reinterpret_cast<std::uint64_t>(for_signals.ss_sp), for_signals.ss_size) ||
      is_at_home(thread.rseq.pointer, thread.rseq.size)) {
    return unmovable("it has a stack or rseq area in shared memory");
  }
  return {};
}

/// The areas, cut where those pages begin and end.
std::vector<Area> cut_at(const std::vector<Area>& areas, const PageSet& pages) {
  std::vector<Area> pieces;
  for (const Area& area : areas) {
    for (const auto& ranges : {pages.within(area.range), pages.gaps(area.range)})
      for (const ForeignRange& range : ranges) pieces.emplace_back(area).range = range;
  }
  std::ranges::sort(pieces, {}, [](const Area& piece) { return piece.range.start; });
  return pieces;
}

}  // namespace

PageSet BodyBuilder::Base::pages() const {
  PageSet all;
  for (const Area& part : parts) all.add(part.range);
  return all;
}

BodyBuilder::BodyBuilder(Sandbox::Blank blank) : blank_(std::move(blank)) {}

Result<BodyBuilder> BodyBuilder::over(Sandbox::Blank blank) {
  BodyBuilder builder(std::move(blank));
  Body& body = builder.body_;
  body.pid = builder.blank_.pid;
  body.home_pid = builder.blank_.pid_inside;
  body.memory = ForeignMemory(body.pid, std::move(builder.blank_.mem));
  DROVER_TRY(body.pages, PageMap::over(std::move(builder.blank_.pagemap)));
  body.pidfd = std::move(builder.blank_.pidfd);
  DROVER_TRY(const TracedThread leader,
             TracedThread::seize(body.pid, PTRACE_O_EXITKILL | PTRACE_O_TRACESYSGOOD));
  body.threads.push_back({body.pid, body.home_pid, leader});
  DROVER_CHECK(leader.interrupt());
  DROVER_TRY(const Stop stop, leader.wait_for_stop());
  if (stop.gone()) return unexpected_state("the new remote process exited unexpectedly");
  return builder;
}

Status BodyBuilder::borrow(const std::function<Status(Injection&)>& use) {
  DROVER_TRY(Injection injection, Injection::returning(leader(), body_.memory));
  DROVER_CHECK(use(injection));
  return injection.end();
}

Status BodyBuilder::lay_out(const Layout& layout, const std::vector<OwnedFd>& contents,
                            Bytes foreign_vdso, const Base& base, Stage& stage) {
  foreign_vdso_ = std::move(foreign_vdso);
  areas_ = layout.areas;
  for (const SpecialArea& special : layout.specials)
    if (special.name == "[vdso]") vdso_calls_ = special.range;
  DROVER_CHECK(empty_out(layout, PageSet(stage.places())));
  DROVER_CHECK(map_areas(layout, contents, base, stage));
  return note_mappings(layout);
}

Status BodyBuilder::empty_out(const Layout& layout, const PageSet& kept) {
  DROVER_TRY(const auto own, read_mappings(body_.pid));
  const ForeignRange hole = find_hole(layout, own, 16 << 20);
  {
    DROVER_TRY(Injection injection, Injection::returning(leader(), body_.memory));
    DROVER_TRY(const RseqRegistration rseq, leader().rseq());
    if (rseq.pointer != 0) {
      constexpr std::uint64_t kUnregister = 1;
      DROVER_CHECK(
          injection.call("rseq", SYS_rseq, {rseq.pointer, rseq.size, kUnregister, rseq.signature}));
    }
    for (const ForeignRange& range : (PageSet(between_specials(own)) - kept).ranges())
      DROVER_CHECK(injection.call(call_to_unmap(range)));
    DROVER_CHECK(injection.call(
        "mmap", SYS_mmap,
        {hole.start.value(), kPageSize, PROT_READ | PROT_WRITE | PROT_EXEC,
         MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, static_cast<std::uint64_t>(-1), 0}));
  }
  gate_ = hole.start;
  DROVER_CHECK(Scratch(gate_).write_code(body_.memory));
  return place_specials(layout, {hole.start + kPageSize, hole.end});
}

/// Gives the kernel's own mappings the places that they have at home.
Status BodyBuilder::move_specials(Injection& injection, const Layout& layout, ForeignRange hole) {
  DROVER_TRY(const auto now, read_mappings(body_.pid));
  const auto own = movable_specials(now);
  if (own.size() != layout.specials.size()) return refusal("the vDSO of its kernel differs");
  // By way of the hole: a target may lie where another one still is.
  ForeignAddress at = hole.start;
  std::vector<std::pair<ForeignRange, ForeignAddress>> second;
  for (const MemoryArea& m : own) {
    const auto target = std::find_if(
        layout.specials.begin(), layout.specials.end(),
        [&](const SpecialArea& s) { return s.name == m.name && s.range.size() == m.range.size(); });
    if (target == layout.specials.end()) return refusal("the vDSO of its kernel differs");
    if (at + m.range.size() > hole.end) return refusal("the vDSO of its kernel is too large");
    DROVER_CHECK(injection.call(call_to_move(m.range, at)));
    second.push_back({{at, at + m.range.size()}, target->range.start});
    at = at + m.range.size();
  }
  for (const auto& [from, to] : second) DROVER_CHECK(injection.call(call_to_move(from, to)));
  return {};
}

/// Does without the kernel's own mappings.
Status BodyBuilder::drop_specials(Injection& injection) {
  DROVER_TRY(const auto now, read_mappings(body_.pid));
  for (const MemoryArea& m : movable_specials(now)) {
    DROVER_CHECK(injection.call(call_to_unmap(m.range)));
  }
  return {};
}

Status BodyBuilder::place_specials(const Layout& layout, ForeignRange hole) {
  DROVER_TRY(Injection injection, Injection::trapping(leader(), Scratch(gate_)));
  if (foreign_vdso_.empty()) {
    DROVER_CHECK(move_specials(injection, layout, hole));
  } else {
    DROVER_CHECK(drop_specials(injection));
    DROVER_CHECK(reserve_vdso(injection, layout.specials));
  }
  DROVER_CHECK(injection.call("mmap", SYS_mmap,
                              {layout.scratch.start.value(), layout.scratch.size(), PROT_NONE,
                               MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE,
                               static_cast<std::uint64_t>(-1), 0}));
  // The room of the other threads only P needs.
  DROVER_CHECK(
      injection.call("mprotect", SYS_mprotect,
                     {layout.scratch.start.value(), Scratch::size_for(1), PROT_READ | PROT_WRITE}));
  body_.scratch = Scratch(layout.scratch.start, Scratch::threads_for(layout.scratch.size()));
  DROVER_CHECK(body_.scratch.write_code(body_.memory));
  DROVER_CHECK(injection.call("mprotect", SYS_mprotect,
                              {layout.scratch.start.value(), kPageSize, PROT_READ | PROT_EXEC}));
  return injection.end();
}

Status BodyBuilder::map_areas(const Layout& layout, const std::vector<OwnedFd>& contents,
                              const Base& base, Stage& stage) {
  DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
  DROVER_CHECK(injection.call("munmap", SYS_munmap, {gate_.value(), kPageSize}));
  body_.protection_keys = keys_of(layout);
  DROVER_CHECK(allocate_keys(injection, body_.protection_keys));
  AreasByContent by_content;
  std::vector<InjectedCall> calls;
  for (const Area& area : layout.areas) {
    if ((area.flags & Area::kLocked) != 0) body_.locked.push_back(area.range);
    if (area.kind == AreaKind::kContent) {
      if (area.content >= contents.size())
        return malformed("layout: refers to content that was not sent");
      by_content[area.content].push_back(&area);
    } else if ((area.flags & Area::kStaysHome) != 0) {
      body_.stays_home.push_back(area.range);
    } else if ((area.flags & Area::kOfSharedObject) == 0) {
      add_calls_to_map(area, -1, calls);
    }
  }
  DROVER_CHECK(injection.call_all(body_.memory, calls));
  DROVER_CHECK(map_base(injection, base));
  DROVER_CHECK(map_what_stays_home(injection));
  DROVER_CHECK(map_shared_objects(injection));
  DROVER_CHECK(map_contents(injection, by_content, contents));
  PageSet all;
  for (const Area& area : layout.areas) all.add(area.range);
  const PageSet of_base = base.pages();
  DROVER_CHECK(stage.take_over(
      injection, cut_at(layout.areas, of_base), all - of_base,
      Stage::copy_by([this](auto at, auto pages) { return body_.memory.write(at, pages); })));
  return injection.end();
}

Status BodyBuilder::map_base(Injection& injection, const Base& base) {
  if (base.parts.empty()) return {};
  DROVER_CHECK(blank_.pass(*base.file));
  DROVER_TRY(const std::int64_t fd,
             take_descriptor(injection, body_.memory, body_.scratch.data(), Sandbox::kBlankSocket));
  std::vector<InjectedCall> calls;
  for (const Area& part : base.parts) {
    calls.push_back(call_to_unmap(part.range));
    add_calls_to_map(part, fd, calls);
  }
  calls.push_back({"close", SYS_close, {static_cast<std::uint64_t>(fd)}});
  body_.of_base = base.pages().ranges();
  return injection.call_all(body_.memory, calls);
}

Status BodyBuilder::complete_memory(const Layout& layout, Stage& stage) {
  DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
  DROVER_CHECK(stage.put_in_place(injection));
  DROVER_CHECK(install_guards(injection, *body_.pages, layout.guards));
  return injection.end();
}

// A program with many libraries has hundreds, and each stop of the blank takes longer than a call.
Status BodyBuilder::map_contents(Injection& injection, const AreasByContent& areas,
                                 const std::vector<OwnedFd>& contents) {
  for (auto next = areas.begin(); next != areas.end();) {
    std::size_t passed = 0;
    for (auto one = next; one != areas.end() && passed < kMostDescriptorsAtOnce; ++one, ++passed)
      DROVER_CHECK(blank_.pass(contents[one->first]));
    DROVER_TRY(const auto fds, take_descriptors(injection, body_.memory, body_.scratch,
                                                Sandbox::kBlankSocket, passed));
    std::vector<InjectedCall> calls;
    for (const std::int64_t fd : fds) {
      for (const Area* area : (next++)->second) add_calls_to_map(*area, fd, calls);
      calls.push_back({"close", SYS_close, {static_cast<std::uint64_t>(fd)}});
    }
    DROVER_CHECK(injection.call_all(body_.memory, calls));
  }
  return {};
}

/// Memory that stays home is an empty file here: whoever touches it gets a SIGBUS, whatever
/// mprotect(2) makes of it. It lies at offsets that keep neighbours apart: they are mappings of
/// their own at home.
Status BodyBuilder::map_what_stays_home(Injection& injection) {
  if (body_.stays_home.empty()) return {};
  DROVER_TRY(const std::uint64_t fd, create_memfd(injection, kNameOfHomeMemory));
  for (const Area& area : areas_) {
    if ((area.flags & Area::kStaysHome) == 0) continue;
    Area empty = area;
    empty.content_offset = 2 * area.range.start.value();
    DROVER_CHECK(map_area(injection, empty, static_cast<std::int64_t>(fd)));
  }
  DROVER_CHECK(injection.call("close", SYS_close, {fd}));
  return {};
}

Status BodyBuilder::map_shared_objects(Injection& injection) {
  for (const std::vector<const Area*>& views : views_by_object(areas_)) {
    const ForeignRange all{views.front()->range.start, views.back()->range.end};
    std::uint64_t size = 0;
    for (const Area* view : views) {
      body_.shared_views.push_back({view->range, all});
      size = std::max(size, view->content_offset + view->range.size());
    }
    if ((views.front()->flags & Area::kOfSharedObject) == 0) continue;
    DROVER_TRY(const std::uint64_t fd, create_memfd(injection, kNameOfSharedObject));
    std::vector<InjectedCall> calls{{"ftruncate", SYS_ftruncate, {fd, size}}};
    for (const Area* view : views) add_calls_to_map(*view, static_cast<std::int64_t>(fd), calls);
    calls.push_back({"close", SYS_close, {fd}});
    DROVER_CHECK(injection.call_all(body_.memory, calls));
    keep_alive();
  }
  std::ranges::sort(body_.shared_views, {}, [](const SharedView& v) { return v.range.start; });
  return {};
}

Result<std::uint64_t> BodyBuilder::create_memfd(Injection& injection, std::string_view name) const {
  const ForeignAddress at = body_.scratch.data();
  DROVER_CHECK(body_.memory.write(at, as_bytes(std::string(name) + '\0')));
  return injection.call("memfd_create", SYS_memfd_create, {at.value(), 0});
}

Status BodyBuilder::note_mappings(const Layout& layout) {
  DROVER_TRY(const auto now, read_mappings(body_.pid));
  body_.note_file_mappings(now);
  for (const Area& area : layout.areas) {
    if (area.kind != AreaKind::kContent) continue;
    for (const MemoryArea& m : overlapping(now, {area.range.start, area.range.start + kPageSize}))
      mapped_.add(m.device, m.inode, area.content);
  }
  return {};
}

Status BodyBuilder::load_foreign_vdso(const Layout& layout, const ProcessState& state) {
  if (foreign_vdso_.empty()) return {};
  for (const SpecialArea& s : layout.specials) {
    if (s.name != "[vdso]") continue;
    for (const ThreadState& t : state.threads) {
      DROVER_CHECK(check_returns_elsewhere(body_.memory, ForeignAddress(t.registers.rsp), s.range));
    }
  }
  DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
  DROVER_TRY(const ForeignAddress calls,
             load_vdso(injection, body_.memory, layout, std::move(foreign_vdso_)));
  vdso_calls_ = {calls, calls + kPageSize};
  return injection.end();
}

Status BodyBuilder::adapt_to_cpu(const ProcessState& state, const HomeCpu& home) {
  constexpr std::size_t kUsualSignalStack = 8192;  // SIGSTKSZ: enough on any CPU, without AMX
  const StateFormat& own = StateFormat::own();
  body_.home_cpu = home;
  // The C library chooses its code, and measures the registers, before it sets the thread pointer.
  if (home.is_hidden && state.threads.front().registers.fs_base == 0)
    return try_again("it has not detected its home node's CPU features yet");
  if (home.format == own && !home.cpuid) return {};
  DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
  // The threads inherit it (arch_prctl(2)).
  if (home.cpuid) DROVER_CHECK(injection.call("arch_prctl", SYS_arch_prctl, {ARCH_SET_CPUID, 0}));
  for (const ThreadState& t : state.threads) {
    const std::size_t stack = t.alternate_stack.ss_size;
    if (own.size > home.format.size && stack > 0 && stack < kUsualSignalStack)
      return unmovable("its signal stack is too small for a CPU with more registers");
    DROVER_CHECK(translate_saved_states(injection, body_.memory, ForeignAddress(t.registers.rsp),
                                        home.format, own, Toward::kNode));
  }
  return injection.end();
}

Status BodyBuilder::load(const ProcessState& state, const Identity& identity, const Layout& layout,
                         const HostedContents& contents, ContentSource& cache) {
  for (const ThreadState& thread : state.threads) DROVER_CHECK(check_kernel_reaches(body_, thread));
  {
    DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
    DROVER_CHECK(protect_filled(injection, areas_));
    DROVER_CHECK(load_process(injection, state));
    // Now, for later its filter would not let it, and all its threads may be waiting for home.
    if (is_trackable_) {
      auto tracker = WriteTracker::over(injection, body_.pid, WriteTracker::Remaps::kEndTracking);
      if (tracker) tracker_ = *std::move(tracker);
    }
    constexpr std::uint64_t kKept = Sandbox::kBlankSocket;  // for the files that it will map
    DROVER_CHECK(injection.call("close_range", SYS_close_range, {0, kKept - 1, 0}));
    DROVER_CHECK(injection.call("close_range", SYS_close_range, {kKept + 1, ~0U, 0}));
    DROVER_CHECK(injection.end());
  }
  DROVER_CHECK(choose_cpus(body_, identity, layout, state, contents, cache));
  DROVER_CHECK(make_threads(state));
  body_.own_filters = identity.filters;
  if (state.home_takes_guards && body_.pages->knows_guards())
    body_.guard_pages_left = kMaxGuards - std::min(kMaxGuards, layout.guards.size());
  DROVER_CHECK(install_filter());
  body_.actions = state.actions;
  body_.image_time_ns = state.monotonic_ns;
  return {};
}

Status BodyBuilder::make_threads(const ProcessState& state) {
  for (const ThreadState& t : state.threads) {
    if (t.tid != body_.home_pid) DROVER_CHECK(make_thread(t.tid));
  }
  auto thread = body_.threads.begin();
  for (const ThreadState& t : state.threads) {
    DROVER_CHECK(load_thread(*thread, t));
    if (body_.emulated_cpus > 0) thread->rseq = t.rseq;
    thread->clear_child_tid = t.clear_child_tid;
    thread->declared_mask = t.mask_at_home;
    thread->blocked_by_handlers = t.blocked_by_handlers;
    ++thread;
  }
  return {};
}

Status BodyBuilder::make_thread(std::int32_t home_tid) {
  clone_args wanted{};
  wanted.flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM;
  DROVER_TRY(const NewThread made,
             drover::make_thread(leader(), body_.memory, body_.scratch, wanted, home_tid));
  if (made.result < 0)
    return Error{static_cast<int>(-made.result), "create a thread in the remote process"};
  body_.threads.push_back({made.thread.tid(), home_tid, made.thread});
  return {};
}

Status BodyBuilder::load_process(Injection& injection, const ProcessState& state) {
  const ForeignAddress at = body_.scratch.data();
  const ForeignAddress auxv_at = at + 512;
  struct {
    MemoryFields fields;
    std::uint64_t auxv;
    std::uint32_t auxv_size;
    std::uint32_t exe_fd;
  } map{state.memory, auxv_at.value(), static_cast<std::uint32_t>(state.auxiliary_vector.size()),
        ~0U};
  DROVER_CHECK(body_.memory.write_record(at, map));
  DROVER_CHECK(body_.memory.write(auxv_at, state.auxiliary_vector));
  DROVER_CHECK(injection.call("prctl(PR_SET_MM_MAP)", SYS_prctl,
                              {PR_SET_MM, PR_SET_MM_MAP, at.value(), sizeof map, 0}));
  DROVER_CHECK(injection.call("personality", SYS_personality, {state.personality}));
  if ((state.extended_permission >> kXfeatureTileData & 1) != 0) {
    DROVER_CHECK(
        injection.call("arch_prctl", SYS_arch_prctl, {kArchReqXcompPerm, kXfeatureTileData}));
  }
  for (std::uint64_t bit = 1; bit != 0 && bit <= state.membarrier; bit <<= 1) {
    if ((state.membarrier & bit) == 0) continue;
    DROVER_CHECK(injection.call("membarrier", SYS_membarrier, {bit}));
  }
  for (int signal = 1; signal <= kSignalCount; ++signal) {
    const KernelSigaction& action = state.actions[static_cast<std::size_t>(signal - 1)];
    if (signal == SIGKILL || signal == SIGSTOP || (action.handler == 0 && action.flags == 0)) {
      continue;
    }
    DROVER_CHECK(body_.memory.write_record(at, action));
    DROVER_CHECK(injection.call("rt_sigaction", SYS_rt_sigaction,
                                {static_cast<std::uint64_t>(signal), at.value(), 0, 8}));
  }
  return {};
}

Status BodyBuilder::load_thread(const BodyThread& thread, const ThreadState& state) {
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread, body_.scratch));
  struct {
    stack_t stack;
    std::array<char, 16> name;
  } data{state.alternate_stack, {}};
  state.name.copy(data.name.data(), data.name.size() - 1);
  const ForeignAddress at = body_.scratch.data();
  DROVER_CHECK(body_.memory.write_record(at, data));
  const ForeignAddress name_at = at + offsetof(decltype(data), name);
  // The stack also if there is none: the blank may have one from the program that made it.
  std::vector<InjectedCall> calls = registrations(state);
  if (body_.emulated_cpus > 0)
    std::erase_if(calls, [](const InjectedCall& call) { return call.number == SYS_rseq; });
  calls.push_back({"sigaltstack", SYS_sigaltstack, {at.value(), 0}});
  calls.push_back({"prctl(PR_SET_NAME)", SYS_prctl, {PR_SET_NAME, name_at.value()}});
  DROVER_CHECK(injection.call_all(body_.memory, calls));
  return injection.end();
}

Status BodyBuilder::install_filter() {
  const ForeignAddress ours = body_.scratch.range().start;
  std::vector<ForeignRange> code_with_clocks;
  if (is_recordable_) code_with_clocks = {vdso_calls_, {ours, ours + kPageSize}};
  std::vector<ForeignRange> moved_shared;
  for (const SharedView& view : body_.shared_views) moved_shared.push_back(view.range);
  const std::vector<sock_filter> filter = build_filter(
      body_.home_pid, body_.scratch.in_trapping_call(),
      {body_.stays_home, body_.locked, is_recordable_, body_.emulated_cpus > 0,
       [this](int number) { return !body_.own_filters.allows(number); }, code_with_clocks, replays_,
       ReadingLog::in_call(body_.scratch), moved_shared, body_.of_base});
  const ForeignAddress at = body_.scratch.data();
  const ForeignAddress code_at = at + 64;
  sock_fprog program{static_cast<unsigned short>(filter.size()),
                     reinterpret_cast<sock_filter*>(code_at.value())};
  DROVER_CHECK(body_.memory.write_record(at, program));
  DROVER_CHECK(body_.memory.write(code_at, std::as_bytes(std::span(filter))));
  std::uint64_t fd = 0;
  {
    DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
    const auto install = [&] {
      const std::uint64_t flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_TSYNC |
                                  SECCOMP_FILTER_FLAG_TSYNC_ESRCH |
                                  (body_.is_freezable ? 0 : SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV);
      return injection.call("seccomp", SYS_seccomp, {SECCOMP_SET_MODE_FILTER, flags, at.value()});
    };
    auto installed = install();
    // Kernels before 5.19, as RHEL 9's, lack the last flag (seccomp(2)).
    if (!installed && installed.error().code == EINVAL && !std::exchange(body_.is_freezable, true))
      installed = install();
    DROVER_TRY(fd, std::move(installed));
    DROVER_CHECK(injection.end());
  }
  body_.listener = body_.pidfd.duplicate(static_cast<int>(fd));
  if (!body_.listener) return errno_error("get the seccomp listener of the remote process");
  DROVER_TRY(Injection injection, Injection::trapping(leader(), body_.scratch));
  DROVER_CHECK(injection.call("close", SYS_close, {fd}));
  return injection.end();
}

Result<Body> BodyBuilder::finish(const ProcessState& state) {
  auto thread = body_.threads.begin();
  for (const ThreadState& t : state.threads) {
    DROVER_TRY(const Bytes extended_state, body_.as_here(t.extended_state));
    DROVER_CHECK(thread->thread.set_extended_state(extended_state));
    DROVER_CHECK(thread->thread.set_signal_mask(t.mask));
    DROVER_CHECK(thread->thread.set_registers(t.registers));
    thread->schedule = t.schedule;
    apply_schedule(body_, *thread);
    ++thread;
  }
  DROVER_CHECK(limit_body(body_, state.limits));
  return std::move(body_);
}

}  // namespace drover

// A body: the user context of a process, running on a node that is not its home.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <list>
#include <map>
#include <optional>
#include <vector>

#include "common/owned_fd.h"
#include "common/process/injection/scratch.h"
#include "common/process/limits.h"
#include "common/process/memory/foreign_memory.h"
#include "common/process/memory/memory_map.h"
#include "common/process/memory/page_map.h"
#include "common/process/pidfd.h"
#include "common/process/tracing/traced_thread.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/guest/body/body_cpu.h"
#include "remote-syscall/guest/body/content_source.h"
#include "remote-syscall/guest/body/file_source.h"
#include "remote-syscall/guest/body/home_cpu.h"
#include "remote-syscall/guest/body/instruction_traps.h"
#include "remote-syscall/guest/body/timer_overruns.h"
#include "remote-syscall/guest/body/vdso_hooks.h"
#include "remote-syscall/seccomp/filters.h"

namespace drover {

class BodyJournal;

struct BodyThread {
  pid_t tid = -1;             ///< as the guest sees it
  std::int32_t home_tid = 0;  ///< as it sees itself, and that of P's thread
  TracedThread thread;
  std::uint64_t clear_child_tid = 0;
  SignalMask declared_mask = 0;           ///< what P was last told
  SignalMask blocked_by_handlers = 0;     ///< of that: not by the program itself
  std::optional<Schedule> schedule = {};  ///< at home, as far as we have heard
  RseqRegistration rseq = {};             ///< if its CPU numbers are emulated
};

/// A thread has a mask that P has not been told yet (SignalMirror).
struct UntoldMask {
  SignalMask in_p = 0;
  std::chrono::steady_clock::time_point since;
};

/// A mapping of shared memory that has moved with the body.
struct SharedView {
  ForeignRange range;
  ForeignRange all;  ///< from the first mapping of the same object to the end of the last
};

struct Body {
  pid_t pid = -1;                 ///< as the guest sees it
  std::int32_t home_pid = 0;      ///< as it sees itself, and P's
  std::list<BodyThread> threads;  ///< the leading thread first
  ForeignMemory memory;
  std::optional<PageMap> pages;
  Scratch scratch;
  Pidfd pidfd;
  OwnedFd listener;  ///< of its seccomp filter
  /// Any signal ends a wait for the listener's answer (call_notification.h).
  bool is_freezable = false;
  /// It is not to run here again (BodySupervisor::hold).
  bool is_held = false;
  std::array<KernelSigaction, kSignalCount> actions{};
  MemoryLimits limits;                   ///< as home has told of them
  std::uint32_t protection_keys = 0;     ///< that its program has, a bit for each
  std::vector<ForeignRange> stays_home;  ///< memory that others have at home (memory_access.h)
  std::vector<ForeignRange> locked;      ///< in P, not here; in order
  std::vector<SharedView> shared_views;  ///< that it has arrived with; in order
  std::vector<ForeignRange> of_base;     ///< likewise (kMemoryOfBase)
  bool lacks_bus_handler = false;        ///< its kernel has forgotten it
  CpuSet cpus{};                         ///< that it may have here
  /// It is told CPU numbers below this (cpu/cpu_numbers.h); 0: it sees the real ones.
  std::uint32_t emulated_cpus = 0;
  /// Its mappings of files and of shared memory lie in these; it may have fewer by now. Only a
  /// cache.
  mutable std::vector<ForeignRange> file_mappings;
  FileSource* files = nullptr;              ///< none if its home cannot serve mmap(2)
  ContentSource* contents = nullptr;        ///< none if its home answers nothing ahead
  std::optional<LastMapping> last_mapping;  ///< until there is news
  TimerOverruns overruns;
  std::map<std::int32_t, UntoldMask> untold_masks;  ///< by `home_tid`
  uid_t home_uid = 0;                               ///< as it sees itself
  SeccompFilters own_filters;                       ///< P's, which the supervisor applies
  std::uint64_t guard_pages_left = 0;               ///< that it may still make or remove here
  std::chrono::nanoseconds clock_ahead{};           ///< its CLOCK_MONOTONIC, of the guest's
  std::chrono::nanoseconds boot_clock_ahead{};      ///< the same of CLOCK_BOOTTIME
  std::chrono::nanoseconds clock_lead{};            ///< both are ahead of home's by at most so much
  BodyJournal* journal = nullptr;                   ///< none if it is not protected
  VdsoHooks vdso_hooks;
  InstructionTraps instruction_traps;
  std::int64_t image_time_ns = 0;  ///< its CLOCK_MONOTONIC when its image was taken
  /// Its calls are numbered from here on. Lower numbers are those of a body that it replays.
  std::uint64_t first_sequence = 0;
  BodyCpu cpu;
  HomeCpu home_cpu;

  /// Extended state of a thread here as it travels, and the other way round.
  Result<Bytes> as_at_home(Bytes state) const {
    if (home_cpu.format == StateFormat::own()) return state;
    return translate_state(state, StateFormat::own(), home_cpu.format, Toward::kHome);
  }
  Result<Bytes> as_here(Bytes state) const {
    if (home_cpu.format == StateFormat::own()) return state;
    return translate_state(state, home_cpu.format, StateFormat::own(), Toward::kNode);
  }
  bool has_at_home(ForeignRange range) const {
    return std::ranges::any_of(stays_home, [&](ForeignRange r) { return r.overlaps(range); });
  }
  void note_file_mappings(const std::vector<MemoryArea>& all) const {
    file_mappings.clear();
    for (const MemoryArea& area : all)
      if (area.file_backed()) file_mappings.push_back(area.range);
  }
  BodyThread& leader() { return threads.front(); }
  const BodyThread& leader() const { return threads.front(); }
};

}  // namespace drover

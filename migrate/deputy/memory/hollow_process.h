// P as a whole: emptied when its body leaves, filled again when it comes home.
#pragma once

#include <list>
#include <set>

#include "common/process/injection/injection.h"
#include "common/process/time/precedence.h"
#include "migrate/deputy/files/held_files.h"
#include "migrate/deputy/memory/forked_memory.h"
#include "migrate/deputy/memory/lifted_limits.h"
#include "migrate/image/capture.h"
#include "migrate/image/image.h"
#include "migrate/image/registrations.h"
#include "remote-syscall/home/hollow/hollow_thread.h"
#include "remote-syscall/home/process/memory_view.h"

namespace drover {

class ReturnedSignals;

/// Lets `use` make calls in a thread of P that is stopped.
Status inject(const HollowThread& thread, const std::function<Status(Injection&)>& use);
Status unmap(Injection& injection, ForeignRange range);
/// Whether this kernel has MADV_DONTNEED_LOCKED.
bool can_drop_locked_memory();

/// Drops what private memory a process still has, but for `kept` and what is `aside`. Its areas
/// stay, and do not change meanwhile.
class MemoryDrop {
 public:
  MemoryDrop(std::vector<MemoryArea> areas, const Scratch& scratch, ForeignRange kept,
             const std::vector<ForeignRange>& aside = {});

  bool done() const { return pieces_.empty(); }
  /// Drops a piece: half a millisecond's worth.
  Status drop_next(Injection& injection, const ForeignMemory& memory);
  Status drop_all(Injection& injection, const ForeignMemory& memory);

 private:
  /// Of an area of which so much is in memory that it is dropped in several calls. How much each
  /// part holds is not known, and taken as even; what is only reserved costs nothing.
  struct Piece {
    ForeignRange range;
    int advice;
    std::uint64_t resident;
  };
  void add(const MemoryArea& area);

  std::vector<Piece> pieces_;  // what is left, the last one first
};

/// Puts a body's image back into P. Until `finish`, nothing that is done to P matters to the
/// program, and P can serve on as the hollow process that it is.
class HomeRebuild {
 public:
  /// P's threads, the leading one first, are stopped, at rest, or have ended.
  /// `view`: of its memory, if there is one. `kin`: what was set aside of it.
  /// `held`: the files that it has mapped while away.
  HomeRebuild(const std::list<HollowThread>& threads, const ForeignMemory& memory,
              const PageMap& pages, const HomeContents& contents, ForeignRange kept,
              MemoryView* view = nullptr, ForkedMemory* kin = nullptr, HeldFiles* held = nullptr)
      : threads_(&threads),
        thread_(&threads.front()),
        memory_(&memory),
        pages_(&pages),
        contents_(&contents),
        kept_(kept),
        view_(view),
        kin_(kin != nullptr ? kin : &no_kin_),
        none_held_(memory, contents),
        held_(held != nullptr ? held : &none_held_),
        limits_(*thread_, memory) {
    for (const HollowThread& thread : threads) first_.emplace_back(thread.tid());
  }
  HomeRebuild(const HomeRebuild&) = delete;
  HomeRebuild& operator=(const HomeRebuild&) = delete;
  /// Without `finish`, P serves on.
  ~HomeRebuild();

  /// Of pages that have come before the layout.
  struct PreCopied {
    std::vector<ForeignRange> places;
    /// P's, from before: with those pages, smaps would take 10 ms for a gigabyte each time.
    std::vector<MemoryArea> areas;
    /// Some may have come only as references to what is set aside.
    ForkedMemory::BeforeDrop before_kin_drop;
  };
  /// Makes P's areas those of the body.
  Status lay_out(const Layout& layout, PreCopied pre_copied = {});
  /// All pages have come.
  Status put_kin_back();
  /// Everything besides registers, signals and the registrations that clear_registrations takes
  /// back. The threads of the state are those of P.
  Status load(const ProcessState& state);
  /// `finish` is to leave this thread stopped, and to die with us.
  void keep_stopped(pid_t tid) { kept_stopped_.insert(tid); }
  /// Sends each thread of P its signals, removes our mapping, sets the registers and lets P go,
  /// untraced; if it is stopped, it stays so. Waits until P's clock has passed the last that the
  /// body can have seen. After this P is a process as any other. On failure P has none of the
  /// signals: they may go to the body again.
  Status finish(const ProcessState& state);
  /// What waited for a thread before `finish` failed, and has lost its room to others.
  struct Displaced {
    pid_t tid;
    std::vector<siginfo_t> signals;
  };
  const std::vector<Displaced>& displaced() const { return displaced_; }

 private:
  const MemoryArea* kept_for(const Area& want, const std::vector<MemoryArea>& have) const;
  Status unmap_all_but_kept(Injection& injection, const std::vector<MemoryArea>& have);
  Status grow_to(Injection& injection, const MemoryArea& kept, ForeignRange want);
  Status map_content(Injection& injection, const Area& want);
  bool same_backing(ForeignAddress at, const MemoryArea& have, const Area& want) const;
  Status grow_stack(Injection& injection, const Layout& layout,
                    const std::vector<MemoryArea>& areas);
  Status release_held_files();
  void let_go_threads(const ProcessState& state) const;
  Status wait_for_clocks(const ProcessState& state) const;
  const HollowThread* living(pid_t tid) const;
  Status load_thread(const HollowThread& thread, const ThreadState& state) const;
  Status register_and_send(const ProcessState& state);
  static Status await_room(Injection& injection, ReturnedSignals& signals);
  Result<std::vector<MemoryArea>> all_areas() const;
  Result<std::vector<MemoryArea>> areas() const;

  const std::list<HollowThread>* threads_;
  const HollowThread* thread_;  // the leading one
  const ForeignMemory* memory_;
  const PageMap* pages_;
  const HomeContents* contents_;
  ForeignRange kept_;  // what was not dropped
  MemoryView* view_;
  ForkedMemory no_kin_;
  ForkedMemory* kin_;
  HeldFiles none_held_;
  HeldFiles* held_;
  std::vector<Area> areas_;           // as they were laid out
  std::vector<ForeignRange> guards_;  // that they are to have
  PreCopied pre_copied_;
  LiftedLimits limits_;
  std::vector<Precedence> first_;  // of P's threads
  std::vector<Displaced> displaced_;
  std::set<pid_t> kept_stopped_;
};

/// Removes our mapping from a stopped process by its vDSO, leaving the thread stopped in the
/// kernel's signal path.
Status remove_scratch(const TracedThread& thread, const ForeignMemory& memory,
                      const Scratch& scratch);

}  // namespace drover

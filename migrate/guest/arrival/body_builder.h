// Building a body out of a blank process: its memory, its state, its filter. All by calls
// injected into the blank, so that the body is a process like any other afterwards.
#pragma once

#include <algorithm>
#include <map>
#include <string_view>

#include "common/process/injection/injection.h"
#include "common/process/memory/write_tracker.h"
#include "migrate/guest/contents/hosted_contents.h"
#include "migrate/guest/sandbox/sandbox.h"
#include "migrate/image/image.h"
#include "migrate/image/stage.h"
#include "remote-syscall/guest/body/body.h"

namespace drover {

/// Which content each file mapping of a body shows. Asked when the body moves on.
class MappedContents {
 public:
  void add(std::uint64_t device, std::uint64_t inode, std::uint32_t index) {
    by_file_[{device, inode}] = index;
  }
  std::optional<std::uint32_t> find(std::uint64_t device, std::uint64_t inode) const {
    const auto it = by_file_.find({device, inode});
    return it == by_file_.end() ? std::nullopt : std::optional(it->second);
  }
  bool has(std::uint32_t index) const {
    return std::ranges::any_of(by_file_, [&](const auto& entry) { return entry.second == index; });
  }
  void remove(std::uint32_t index) {
    std::erase_if(by_file_, [&](const auto& entry) { return entry.second == index; });
  }

 private:
  std::map<std::pair<std::uint64_t, std::uint64_t>, std::uint32_t> by_file_;
};

/// What stands in a body for memory that stays home.
inline constexpr std::string_view kNameOfHomeMemory = "drover-home";

class BodyBuilder {
 public:
  /// Parts of anonymous areas, in order, that are to be mapped from a file (base_mappings.h).
  struct Base {
    const OwnedFd* file = nullptr;
    std::vector<Area> parts;

    PageSet pages() const;
  };

  /// Takes the blank over: it is stopped from here on, and dies with us.
  static Result<BodyBuilder> over(Sandbox::Blank blank);

  /// Lends the blank's thread, before `lay_out`.
  Status borrow(const std::function<Status(Injection&)>& use);
  /// Empties the blank and gives it the areas of the layout; `stage` takes over. `contents`
  /// are the open files that hold the contents, by index. `foreign_vdso` is home's if it is another
  /// one than ours, or empty.
  Status lay_out(const Layout& layout, const std::vector<OwnedFd>& contents, Bytes foreign_vdso,
                 const Base& base, Stage& stage);
  /// The memory that pages are to be written to.
  const ForeignMemory& memory() const { return body_.memory; }
  /// All pages have come: puts those of `stage` in place, and makes the guard regions.
  Status complete_memory(const Layout& layout, Stage& stage);
  /// Puts the foreign vDSO in its place, if there is one, once all pages are written.
  Status load_foreign_vdso(const Layout& layout, const ProcessState& state);
  /// Translates what the threads have saved on their stacks in the format of home's CPU, once all
  /// pages are written, and makes CPUID fault if it is to answer as home's.
  Status adapt_to_cpu(const ProcessState& state, const HomeCpu& home);
  /// To be called before `load` (Body::is_freezable).
  void make_freezable() { body_.is_freezable = true; }
  /// Likewise: its writes can be tracked later, if the kernel can do that.
  void make_trackable() { is_trackable_ = true; }
  /// Likewise: its supervisor sees getrandom(2).
  void make_recordable(bool replays) {
    is_recordable_ = true;
    replays_ = replays;
  }
  std::optional<WriteTracker> take_tracker() { return std::move(tracker_); }
  /// Everything but registers: signal actions, memory fields, per-thread registrations, and
  /// last the filter. `layout` and `contents` are those of `lay_out`.
  Status load(const ProcessState& state, const Identity& identity, const Layout& layout,
              const HostedContents& contents, ContentSource& cache);
  /// The body, stopped, ready to run from where the process was stopped.
  Result<Body> finish(const ProcessState& state);

  const MappedContents& mapped() const { return mapped_; }
  /// After `finish`: what is left of it is the way to pass descriptors to the body.
  Sandbox::Blank take_blank() { return std::move(blank_); }

 private:
  explicit BodyBuilder(Sandbox::Blank blank);
  Status empty_out(const Layout& layout, const PageSet& kept);
  Status place_specials(const Layout& layout, ForeignRange hole);
  Status move_specials(Injection& injection, const Layout& layout, ForeignRange hole);
  Status drop_specials(Injection& injection);
  Status map_areas(const Layout& layout, const std::vector<OwnedFd>& contents, const Base& base,
                   Stage& stage);
  Status map_base(Injection& injection, const Base& base);
  Status map_what_stays_home(Injection& injection);
  Status map_shared_objects(Injection& injection);
  Result<std::uint64_t> create_memfd(Injection& injection, std::string_view name) const;
  Status note_mappings(const Layout& layout);
  using AreasByContent = std::map<std::uint32_t, std::vector<const Area*>>;
  Status map_contents(Injection& injection, const AreasByContent& areas,
                      const std::vector<OwnedFd>& contents);
  Status load_process(Injection& injection, const ProcessState& state);
  Status make_threads(const ProcessState& state);
  Status make_thread(std::int32_t home_tid);
  Status load_thread(const BodyThread& thread, const ThreadState& state);
  const TracedThread& leader() const { return body_.leader().thread; }
  Status install_filter();

  std::vector<Area> areas_;  // as they were laid out
  Sandbox::Blank blank_;
  Body body_;
  ForeignAddress gate_;  // a page of code outside of everything, until the scratch stands
  MappedContents mapped_;
  Bytes foreign_vdso_;
  bool is_trackable_ = false;
  bool is_recordable_ = false;
  bool replays_ = false;
  ForeignRange vdso_calls_;  // the code in which the vDSO makes its system calls
  std::optional<WriteTracker> tracker_;
};

}  // namespace drover

#include "migrate/image/pre_copy.h"

#include <sys/mman.h>

#include <algorithm>
#include <utility>

#include "common/log.h"
#include "migrate/image/base_mappings.h"
#include "migrate/image/capture.h"
#include "migrate/image/stage.h"

namespace drover {
namespace {

/// After a round that took no longer, the rest is sent in the pause.
constexpr std::chrono::milliseconds kBriefRound{4};
/// Calls that have waited while smaps was read are served before a round stops the process.
constexpr std::chrono::milliseconds kForCalls{3};
constexpr std::uint64_t kMostRounds = 30;
/// Fifths: of the round before, what the next one may have at most; and of the process's memory,
/// what may be sent in vain.
constexpr std::uint64_t kShrinksTo = 4;
constexpr std::uint64_t kMostWasted = 2;
/// So often during the first round it is looked for what has been written again.
constexpr std::uint64_t kLooks = 16;
constexpr std::uint64_t kLeastBetweenLooks = 1 << 20;
/// Soft-dirty bits are read for every page that is reserved (used_parts.h).
constexpr std::uint64_t kMostReservedPerByte = 64;
constexpr std::uint64_t kQuicklyScanned = 64 << 20;
/// So many fit into a frame.
constexpr std::size_t kMostStaleRanges = 1 << 19;

PageSet ranges_of(const std::vector<MemoryArea>& areas) {
  PageSet all;
  for (const MemoryArea& area : areas) all.add(area.range);
  return all;
}

/// Leaves no more than `most`, in order: those with the most pages.
void keep_largest(std::vector<MemoryArea>& areas, std::size_t most) {
  if (areas.size() <= most) return;
  std::ranges::stable_sort(areas, std::greater{}, &MemoryArea::resident);
  areas.resize(most);
  std::ranges::sort(areas, {}, [](const MemoryArea& area) { return area.range.start; });
}

}  // namespace

bool PreCopy::can_take(const MemoryArea& area) {
  const AreaFlags& f = area.flags;
  return area.anonymous() && !area.shared && area.protection == (PROT_READ | PROT_WRITE) &&
         area.protection_key == 0 && !f.grows_down && !f.locked && !f.droppable && !f.hugetlb &&
         !f.shadow_stack && !f.sealed && Stage::has_place_for(area.range);
}

std::uint64_t PreCopy::bytes_of(const std::vector<MemoryArea>& areas) {
  std::uint64_t bytes = 0;
  for (const MemoryArea& area : areas) bytes += can_take(area) ? area.resident : 0;
  return bytes;
}

std::size_t PreCopy::most_areas(std::size_t count) {
  // Each costs a dozen calls in the pause: more than a few pages do.
  constexpr std::size_t kMostAreas = 4096;
  // The other half is for what is set aside of forked memory.
  return std::min(kMostAreas, room_for_areas(count) / 2);
}

Result<Pace> PreCopy::step() {
  if (is_withdrawn_) return Pace::kDone;
  if (queue_.empty() || is_wasteful()) return end_round();
  if (!sender_->pacer().has_room()) return Pace::kWaiting;
  // To wait costs home nothing; to compare the first pages again would cost as much as their move.
  if (process_.shared != nullptr && Clock::now() - round_began_ < LateWrites::kLongestStall)
    return Pace::kWaiting;
  DROVER_CHECK(send_some(nullptr));
  if (since_look_ >= std::max(size_ / kLooks, kLeastBetweenLooks)) look_for_rewritten();
  return Pace::kBusy;
}

Result<PageSet> PreCopy::complete(const std::vector<MemoryArea>& areas, const Layout& layout,
                                  const ReadPages& read, const SignOfLife& alive) {
  PageSet taken = ranges_of(areas);
  taken.add(layout.scratch);
  for (const SpecialArea& special : layout.specials) taken.add(special.range);
  const auto is_taken = [&](ForeignRange range) { return taken.overlaps(Stage::place_of(range)); };
  if (std::ranges::any_of(staged_.ranges(), is_taken))
    DROVER_CHECK(withdraw(refusal("it has mapped memory where its pages wait")));
  if (is_withdrawn_ || rounds_ == 0) return PageSet();

  std::vector<MemoryArea> tracked;
  std::ranges::copy_if(areas, std::back_inserter(tracked), [&](const MemoryArea& area) {
    const WriteTracker& tracker = *process_.tracker;
    return !is_taken(area.range) &&
           (tracker.is_soft_dirty() ? staged_.overlaps(area.range) : tracker.has_registered(area));
  });
  choose_areas(tracked, most_areas(areas.size()));
  DROVER_TRY(PageStates states, process_.tracker->finish(*process_.pages, ranges_));
  DROVER_CHECK(correct_for_base(of_base_, *process_.pages, states));
  DROVER_CHECK(announce(states));
  while (!queue_.empty()) {
    sender_->pacer().await_room();
    DROVER_CHECK(send_some(&read));
    if (alive) DROVER_CHECK(alive());
  }
  return PageSet(ranges_);
}

bool PreCopy::go_on() {
  rounds_ = wasted_ = 0;
  is_last_round_ = false;
  return !is_withdrawn_;
}

PageSet PreCopy::written_late(const ReadPages& read) {
  return is_withdrawn_ ? PageSet() : late_.take_changed(current_, Clock::now(), read);
}

// The pause is not to begin behind what is still on its way.
Result<Pace> PreCopy::end_round() {
  if (rounds_ > 0 && !has_new_hints_) {
    if (!sender_->pacer().is_drained()) return Pace::kWaiting;
    if (is_last_round_ || is_wasteful() || Clock::now() - round_began_ <= kBriefRound)
      return Pace::kDone;
  }
  if (!has_new_hints_) has_new_hints_ = renew_hints();
  if (has_new_hints_ && Clock::now() - hints_read_ < kForCalls) return Pace::kWaiting;
  has_new_hints_ = false;
  DROVER_CHECK(begin_round());
  return Pace::kBusy;
}

Result<std::vector<MemoryArea>> PreCopy::as_shown(Result<std::vector<MemoryArea>> areas) const {
  if (!areas || !process_.is_body) return areas;
  return with_base_as_anonymous(*std::move(areas));
}

/// Whether that was needed. smaps takes 10 ms for a gigabyte, and fails if the process changes its
/// mappings just then.
bool PreCopy::renew_hints() {
  const pid_t pid = process_.memory->pid();
  const auto mappings = read_mappings(pid);
  if (mappings &&
      std::ranges::equal(*mappings, process_.areas, {}, &MemoryArea::range, &MemoryArea::range))
    return false;
  if (auto areas = as_shown(read_memory_areas(pid))) process_.areas = *std::move(areas);
  hints_read_ = Clock::now();
  return true;
}

Status PreCopy::begin_round() {
  const pid_t pid = process_.memory->pid();
  current_.remove(late_.take_changed(current_, Clock::now() - LateWrites::kLongestStall,
                                     std::bind_front(&PreCopy::read_running, this)));
  Result<PageStates> states = PageStates();
  DROVER_CHECK(process_.while_stopped([&]() -> Status {
    DROVER_TRY(const auto now, as_shown(read_mappings(pid)));
    choose_areas(with_flags_of(now, process_.areas), most_areas(now.size()));
    states = process_.tracker->restart(*process_.pages, ranges_);
    return states ? correct_for_base(of_base_, *process_.pages, *states) : Status{};
  }));
  if (!states) return withdraw(states.error());
  round_began_ = Clock::now();
  huge_.add(states->huge);
  const std::uint64_t before = written_;
  DROVER_CHECK(announce(*states));
  written_ = queue_.bytes();
  ++rounds_;
  is_last_round_ = rounds_ >= kMostRounds || (rounds_ > 1 && 5 * written_ >= kShrinksTo * before);
  // What another process, or a child of vfork(2), has written unseen shows only in the digests.
  if (process_.tracker->is_soft_dirty()) {
    queue_ = states->own;
    current_ = {};
  }
  return {};
}

void PreCopy::choose_areas(const std::vector<MemoryArea>& all, std::size_t most) {
  const PageSet taken = ranges_of(all);
  std::vector<MemoryArea> areas = without(all, PageSet(process_.left_out));
  std::erase_if(areas, [&](const MemoryArea& area) {
    const bool is_sparse =
        process_.tracker->is_soft_dirty() &&
        area.range.size() > kQuicklyScanned + kMostReservedPerByte * area.resident;
    return !can_take(area) || is_sparse || taken.overlaps(Stage::place_of(area.range));
  });
  keep_largest(areas, most);
  of_base_ = ranges_of_base(areas);
  areas_.clear();
  ranges_.clear();
  for (const MemoryArea& area : areas) {
    areas_.push_back({.range = area.range, .flags = area_flags(area) & Stage::kFlags});
    ranges_.push_back(area.range);
    staged_.add(area.range);
    if (area.with_others > 0) forked_.add(area.range);
  }
}

Status PreCopy::announce(const PageStates& states) {
  if (rounds_ > 0) end_sharing();
  const PageSet never_sent = states.own - current_;
  queue_ = states.written;
  queue_.add(never_sent);
  if (!process_.tracker->is_soft_dirty()) wasted_ += queue_.bytes() - never_sent.bytes();
  current_ = states.own - queue_;
  size_ = std::max(size_, states.own.bytes());
  since_look_ = 0;
  const PageSet stale = filled_ - states.own;
  filled_.remove(stale);
  const std::vector<ForeignRange> ranges = stale.ranges();
  if (!digests_.empty()) {
    for (const ForeignRange& range : ranges)
      for (auto at = range.start; at < range.end; at = at + kPageSize) digests_.erase(at.value());
  }
  auto next = ranges.begin();
  do {
    const auto first =
        std::exchange(next, next + std::min<std::ptrdiff_t>(kMostStaleRanges, ranges.end() - next));
    DROVER_CHECK(channel_->send(type(FrameType::kRound), Round{areas_, {first, next}}.encode()));
  } while (next != ranges.end());
  return {};
}

void PreCopy::end_sharing() {
  if (SharedPages* const shared = std::exchange(process_.shared, nullptr)) shared->end();
}

/// All will be sent in the pause.
Status PreCopy::withdraw(const Error& why) {
  end_sharing();
  log_info("pre-copy is given up: {}", why.message());
  is_withdrawn_ = true;
  queue_ = staged_ = {};
  return channel_->send(type(FrameType::kRound), Round().encode());
}

// What has been written again waits for the next round, in which it would be sent anyway.
void PreCopy::look_for_rewritten() {
  since_look_ = 0;
  std::vector<ForeignRange> ranges = ranges_;
  std::erase_if(ranges, [&](const ForeignRange& range) { return of_base_.overlaps(range); });
  if (process_.tracker->is_soft_dirty()) {
    const auto mappings = read_mappings(process_.memory->pid());
    std::erase_if(ranges, [&](const ForeignRange& range) {
      if (!mappings) return true;
      const auto now = overlapping(*mappings, range);
      return now.empty() || now.front().range != range;
    });
  }
  const auto written = process_.tracker->peek(*process_.pages, ranges);
  if (!written) return;  // the next round will tell
  const std::uint64_t current_before = current_.bytes();
  current_ = current_ - *written;
  wasted_ += current_before - current_.bytes();
  queue_ = queue_ - *written;
}

Status PreCopy::read_running(ForeignAddress at, std::span<std::byte> into) const {
  return forked_.overlaps({at, at + into.size()}) ? process_.memory->read_unpinned(at, into)
                                                  : process_.memory->read(at, into);
}

/// Without `read` the process runs: a page that cannot be read has been unmapped.
Status PreCopy::send_some(const ReadPages* read) {
  DROVER_TRY(const std::uint64_t much, send_much(read));
  if (much > 0) {
    const ForeignRange range{queue_.front().start, queue_.front().start + much};
    queue_.remove(range);
    since_look_ += much;
    filled_.add(range);
    current_.add(range);
    return {};
  }
  for (std::uint64_t room = kPagesAtOnce; room > 0 && !queue_.empty();) {
    ForeignRange range = queue_.front();
    range.end = range.start + std::min(range.size(), room);
    queue_.remove(range);
    room -= range.size();
    since_look_ += range.size();
    const auto pages = std::span(piece_).first(range.size());
    if (read != nullptr) {
      DROVER_CHECK((*read)(range.start, pages));
      late_.forget(range);
    } else if (!read_running(range.start, pages)) {
      current_.remove(range);
      continue;
    } else if (process_.others_may_write) {
      late_.note(range.start, pages, round_began_);
    }
    DROVER_CHECK(send_changed(range.start, pages));
    current_.add(range);
  }
  return {};
}

/// Sends megabytes from the front of the queue, if there is a faster way for them. Gives their
/// size.
Result<std::uint64_t> PreCopy::send_much(const ReadPages* read) {
  ForeignRange range = queue_.front();
  const bool remembers = process_.tracker->is_soft_dirty();
  if (read == nullptr)
    range.end = range.start + std::min(range.size(), size_ / kLooks / kPageSize * kPageSize);
  const bool needs_each_page =
      remembers || !held_.empty() ||
      (process_.shared != nullptr && process_.shared->candidates().overlaps(range)) ||
      (read == nullptr && Clock::now() - round_began_ < LateWrites::kLongestStall);
  if (needs_each_page || !sender_->is_worth_threads(range.size())) return std::uint64_t{0};
  const ReadPages running = std::bind_front(&PreCopy::read_running, this);
  DROVER_TRY(const std::uint64_t sent,
             sender_->send_by_threads(range, read != nullptr ? *read : running, zeros_for(range)));
  late_.forget({range.start, range.start + sent});
  return sent;
}

ZeroPages PreCopy::zeros_for(ForeignRange range) const {
  return filled_.overlaps(range) ? ZeroPages::kCompressed : ZeroPages::kLeftOut;
}

// In runs of pages that the receiver has got, holds from before, or lacks.
Status PreCopy::send_changed(ForeignAddress at, ByteView pages) {
  enum class Has : std::uint8_t { kGot, kHeld, kNothing };
  const bool remembers = process_.tracker->is_soft_dirty();
  PageSet shared;
  if (process_.shared != nullptr) {
    DROVER_TRY(shared, process_.shared->send(at, pages, *sender_));
    filled_.add(shared);
  }
  if (!remembers && held_.empty()) {
    for (const ForeignRange& rest : shared.gaps({at, at + pages.size()}))
      DROVER_CHECK(send_pages(rest.start, pages.subspan(rest.start - at, rest.size())));
    return {};
  }
  const bool owes_sign = sender_->owes_sign_of_life();
  std::vector<Has> has;
  for (std::uint64_t offset = 0; offset < pages.size(); offset += kPageSize) {
    const PageDigest digest = digest_of_page(pages.subspan(offset, kPageSize));
    const auto is_in = [&](const PageDigests& known) {
      const auto found = known.find(at.value() + offset);
      return !owes_sign && found != known.end() && found->second == digest;
    };
    const bool is_shared = shared.overlaps({at + offset, at + offset + kPageSize});
    has.push_back(is_shared || is_in(digests_) ? Has::kGot
                  : is_in(held_)               ? Has::kHeld
                                               : Has::kNothing);
    if (remembers) digests_[at.value() + offset] = digest;
  }
  for (auto run = has.begin(); run != has.end();) {
    const auto end = std::find_if(run, has.end(), [&](Has other) { return other != *run; });
    const ForeignRange range{at, at + (end - run) * kPageSize};
    if (*run == Has::kGot) {
      sender_->count_as_unchanged(range.size());
    } else if (*run == Has::kHeld) {
      filled_.add(range);
      sender_->count_as_saved(range.size());
      DROVER_CHECK(channel_->send_soon(type(FrameType::kSamePages), encode_same_pages(range)));
    } else {
      DROVER_CHECK(send_pages(at, pages.first(range.size())));
    }
    at = range.end;
    pages = pages.subspan(range.size());
    run = end;
  }
  return {};
}

Status PreCopy::send_pages(ForeignAddress at, ByteView pages) {
  const ForeignRange range{at, at + pages.size()};
  const ZeroPages zeros = zeros_for(range);
  filled_.add(range);
  return sender_->send(at, pages, zeros);
}

bool PreCopy::is_wasteful() const { return rounds_ > 0 && 5 * wasted_ > kMostWasted * size_; }

}  // namespace drover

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
/// Without a tracker a round reads all memory. It does not pay for less than this part of it,
/// however slow the link is.
constexpr std::uint64_t kReadPerSent = 32;
/// Without PAGEMAP_SCAN, and for soft-dirty bits, every reserved page is looked at (used_parts.h).
constexpr std::uint64_t kMostReservedPerByte = 64;
constexpr std::uint64_t kQuicklyScanned = 64 << 20;
/// So many fit into a frame.
constexpr std::size_t kMostStaleRanges = 1 << 19;

PageSet ranges_of(const std::vector<MemoryArea>& areas) {
  PageSet all;
  for (const MemoryArea& area : areas) all.add(area.range);
  return all;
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

void PreCopy::keep_largest(std::vector<MemoryArea>& areas, std::size_t most) {
  if (areas.size() <= most) return;
  std::ranges::stable_sort(areas, std::greater{}, &MemoryArea::resident);
  areas.resize(most);
  std::ranges::sort(areas, {}, [](const MemoryArea& area) { return area.range.start; });
}

Result<Pace> PreCopy::step() {
  if (is_withdrawn_) return Pace::kDone;
  if (queue_.empty() || is_wasteful()) return end_round();
  if (!sender_->pacer().has_room()) return Pace::kWaiting;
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
    return !is_taken(area.range) && (is_tracked_exactly() ? process_.tracker->has_registered(area)
                                                          : staged_.overlaps(area.range));
  });
  choose_areas(tracked, most_areas(areas.size()));
  DROVER_TRY(PageStates states, find_written(true));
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
  if (!is_tracked_exactly() && !sent_) {
    DROVER_TRY(sent_, SentPages::make());
  }
  Result<PageStates> states = PageStates();
  DROVER_CHECK(process_.while_stopped([&]() -> Status {
    DROVER_TRY(const auto now, as_shown(read_mappings(pid)));
    choose_areas(with_flags_of(now, process_.areas), most_areas(now.size()));
    states = find_written(false);
    return states ? correct_for_base(of_base_, *process_.pages, *states) : Status{};
  }));
  if (!states) return withdraw(states.error());
  round_began_ = Clock::now();
  const std::uint64_t before = written_;
  DROVER_CHECK(announce(*states));
  written_ = queue_.bytes();
  ++rounds_;
  is_last_round_ = rounds_ >= kMostRounds || (rounds_ > 1 && 5 * written_ >= kShrinksTo * before);
  if (process_.tracker == nullptr && rounds_ > 1 && is_sooner_sent_than_found()) {
    is_last_round_ = true;
  } else if (!is_tracked_exactly()) {
    // A sample misses pages, and soft-dirty bits miss what a child of vfork(2) has just written.
    queue_ = states->own;
    current_ = {};
  }
  return {};
}

bool PreCopy::is_sooner_sent_than_found() const {
  const std::chrono::duration<double> to_compare = size_ * kToCompareAByte;
  return kReadPerSent * written_ <= size_ ||
         static_cast<double>(written_) <= to_compare.count() * sender_->pacer().bytes_per_second();
}

/// Without a tracker this is a guess, except in the end, when every page counts as written.
Result<PageStates> PreCopy::find_written(bool is_final) {
  if (WriteTracker* const tracker = process_.tracker)
    return is_final ? tracker->finish(*process_.pages, ranges_)
                    : tracker->restart(*process_.pages, ranges_);
  PageStates states;
  for (const ForeignRange& range : ranges_) {
    DROVER_TRY(const auto own, process_.pages->pages_with_own_content(range));
    states.own.add(PageSet(own));
  }
  DROVER_TRY(const PageSet written, is_final ? Result<PageSet>(states.own) : peek_at_writes());
  states.written = written - (written - states.own);
  return states;
}

void PreCopy::choose_areas(const std::vector<MemoryArea>& all, std::size_t most) {
  const PageSet taken = ranges_of(all);
  std::vector<MemoryArea> areas = without(all, PageSet(process_.left_out));
  std::erase_if(areas, [&](const MemoryArea& area) {
    const bool is_sparse =
        (is_soft_dirty() || process_.pages->backend() == PageMap::Backend::kClassic) &&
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
  if (!is_soft_dirty()) wasted_ += queue_.bytes() - never_sent.bytes();
  own_ = states.own;
  current_ = own_ - queue_;
  size_ = std::max(size_, states.own.bytes());
  since_look_ = 0;
  const PageSet stale = filled_ - states.own;
  filled_.remove(stale);
  const std::vector<ForeignRange> ranges = stale.ranges();
  if (sent_) {
    for (const ForeignRange& range : ranges) sent_->forget(range);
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
  const auto written = peek_at_writes();
  if (!written) return;  // the next round will tell
  const std::uint64_t current_before = current_.bytes();
  current_ = current_ - *written;
  wasted_ += current_before - current_.bytes();
  queue_ = queue_ - *written;
}

Result<PageSet> PreCopy::peek_at_writes() const {
  if (process_.tracker == nullptr)
    return sent_->guess_changed(own_, current_, std::bind_front(&PreCopy::read_running, this));
  std::vector<ForeignRange> ranges = ranges_;
  std::erase_if(ranges, [&](const ForeignRange& range) { return of_base_.overlaps(range); });
  if (is_soft_dirty()) {
    const auto mappings = read_mappings(process_.memory->pid());
    std::erase_if(ranges, [&](const ForeignRange& range) {
      if (!mappings) return true;
      const auto now = overlapping(*mappings, range);
      return now.empty() || now.front().range != range;
    });
  }
  return process_.tracker->peek(*process_.pages, ranges);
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
    } else if (!read_running(range.start, pages)) {
      current_.remove(range);
      continue;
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
  if (read == nullptr)
    range.end = range.start + std::min(range.size(), size_ / kLooks / kPageSize * kPageSize);
  const bool needs_each_page =
      (sent_ && filled_.overlaps(range)) || !held_.empty() ||
      (process_.shared != nullptr && process_.shared->candidates().overlaps(range));
  if (needs_each_page || !sender_->is_worth_threads(range.size())) return std::uint64_t{0};
  const ReadPages running = std::bind_front(&PreCopy::read_running, this);
  return send_and_note(range, read != nullptr ? *read : running);
}

// The threads may read more than is sent.
Result<std::uint64_t> PreCopy::send_and_note(ForeignRange range, const ReadPages& read) {
  if (!sent_) return sender_->send_by_threads(range, read, zeros_for(range));
  range.end = range.start + std::min(range.size(), PageSender::kBytesOfThreads);
  SentPages::Tags tags(range.size() / kPageSize);
  const auto read_and_tag = [&](ForeignAddress at, std::span<std::byte> into) -> Status {
    DROVER_CHECK(read(at, into));
    DROVER_TRY(const SentPages::Tags some, sent_->tags_of(into));
    std::ranges::copy(some, &tags[(at - range.start) / kPageSize]);
    return {};
  };
  DROVER_TRY(const std::uint64_t sent,
             sender_->send_by_threads(range, read_and_tag, zeros_for(range)));
  for (std::uint64_t offset = 0; offset < sent; offset += kPageSize)
    sent_->note(range.start + offset, tags[offset / kPageSize]);
  return sent;
}

ZeroPages PreCopy::zeros_for(ForeignRange range) const {
  return filled_.overlaps(range) ? ZeroPages::kCompressed : ZeroPages::kLeftOut;
}

// In runs of pages that the receiver has got, holds from before, or lacks.
Status PreCopy::send_changed(ForeignAddress at, ByteView pages) {
  enum class Has : std::uint8_t { kGot, kHeld, kNothing };
  PageSet shared;
  if (process_.shared != nullptr) {
    DROVER_TRY(shared, process_.shared->send(at, pages, *sender_));
    filled_.add(shared);
  }
  if (!sent_ && held_.empty()) {
    for (const ForeignRange& rest : shared.gaps({at, at + pages.size()}))
      DROVER_CHECK(send_pages(rest.start, pages.subspan(rest.start - at, rest.size())));
    return {};
  }
  const bool owes_sign = sender_->owes_sign_of_life();
  DROVER_TRY(const SentPages::Tags tags, sent_ ? sent_->tags_of(pages) : SentPages::Tags());
  std::vector<Has> has;
  for (std::uint64_t offset = 0; offset < pages.size(); offset += kPageSize) {
    const ForeignAddress page = at + offset;
    const bool is_unchanged = sent_ && sent_->note(page, tags[offset / kPageSize]);
    const auto held = owes_sign ? held_.end() : held_.find(page.value());
    if (shared.overlaps({page, page + kPageSize}) || (is_unchanged && !owes_sign))
      has.push_back(Has::kGot);
    else if (held != held_.end() &&
             held->second == digest_of_page(pages.subspan(offset, kPageSize)))
      has.push_back(Has::kHeld);
    else
      has.push_back(Has::kNothing);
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

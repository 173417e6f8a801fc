#include "migrate/guest/rerun/obligations.h"

#include <sys/epoll.h>
#include <sys/syscall.h>

#include <algorithm>

#include "common/keepalive.h"
#include "migrate/journal/call_roles.h"

namespace drover {
namespace {

bool may_remove_path(int number) {
  return std::ranges::contains(
      std::array{SYS_unlink, SYS_unlinkat, SYS_rmdir, SYS_rename, SYS_renameat, SYS_renameat2,
                 SYS_clone, SYS_clone3, SYS_fork, SYS_vfork, SYS_wait4, SYS_waitid},
      number);
}

/// The timeout of an epoll instance changes from call to call.
std::uint64_t key_of_wait(int number, const CallArguments& arguments, std::uint64_t digest) {
  return waits_in_epoll(number) ? static_cast<std::uint32_t>(arguments[0]) : digest;
}

bool is_of_kind(const RecordedStream& stream, DescriptorFacts::Kind kind) {
  return stream.facts != nullptr && stream.facts->kind == kind;
}

}  // namespace

Status Obligations::collect() {
  const auto maps_at_home = [](const RecordedStep& step) {
    return step.kind == RecordedStep::kCall && step.number() == SYS_mmap && step.result > 0 &&
           (step.result & kMappedAtHome) != 0;
  };
  const bool only_has_rings = !process_.facts().idle_rings.empty() &&
                              process_.shares_only_idle_rings() &&
                              std::ranges::none_of(run_.steps, maps_at_home);
  for (std::size_t index = 0; index < run_.steps.size(); ++index) {
    keep_alive();
    const RecordedStep::Kind kind = step(index).kind;
    if (kind == RecordedStep::kCall) {
      DROVER_CHECK(take_call(index));
    } else if (kind == RecordedStep::kSetting || kind == RecordedStep::kUnmapped) {
      settings_.push_back(index);
      required_.insert(index);
    } else if (kind == RecordedStep::kSignal) {
      signals_.push_back(index);
      required_.insert(index);
      gates_.insert(index);
    } else if (kind != RecordedStep::kAccess || !only_has_rings) {
      add_barrier(index);
    }
  }
  require_writes();
  find_steps_before_writes();
  return {};
}

void Obligations::meet(std::size_t index) {
  required_.erase(index);
  gates_.erase(index);
  outputs_.erase(index);
  const bool is_barrier = index == next_barrier();
  if (is_barrier) {
    barriers_.pop_front();
    awaited_.erase(awaited_.find(step(index).digest));
  }
  if (index == next_signal()) signals_.pop_front();
  // The rerun takes these by itself, before the thread has come to the queries that precede them.
  if (index == next_setting()) return settings_.pop_front();
  if (step(index).kind == RecordedStep::kFrame) return;
  std::size_t& newest = !is_barrier && writes_to_stream(step(index).number()) ? written_ : learned_;
  newest = std::max(newest, index + 1);
}

// Another process may have seen in which order two streams were written.
std::size_t Obligations::first_before_writes(const RecordedStream& stream,
                                             std::size_t bytes) const {
  auto output = outputs_.begin();
  std::uint64_t passed = 0;
  for (const WrittenStream::Portion& portion : stream.written.required()) {
    if (*output != portion.step || passed > bytes) break;
    if (output++ != outputs_.begin()) passed += portion.size;
  }
  return std::min(output != outputs_.end() ? *output : kNoStep,
                  stream.inputs.empty() ? kNoStep : stream.inputs.front());
}

bool Obligations::awaits_removal(std::size_t before) const {
  const auto next = std::ranges::lower_bound(removals_, next_barrier());
  return next != removals_.end() && *next < before;
}

bool Obligations::outdates_query(std::size_t index) const {
  const auto unused = std::ranges::lower_bound(descriptor_queries_, learned_);
  return unused != descriptor_queries_.end() && *unused < index;
}

bool Obligations::has_found_nothing(int number, const CallArguments& arguments,
                                    std::uint64_t digest, std::size_t before) const {
  const auto waits = empty_waits_.find(key_of_wait(number, arguments, digest));
  if (waits == empty_waits_.end()) return false;
  const auto next = std::ranges::lower_bound(waits->second, learned_);
  return next != waits->second.end() && *next < before;
}

const std::vector<std::size_t>& Obligations::queries(std::uint64_t key) const {
  static const std::vector<std::size_t> none;
  const auto found = queries_.find(key);
  return found != queries_.end() ? found->second : none;
}

std::size_t Obligations::next_query(std::uint64_t key, std::size_t since) const {
  const std::vector<std::size_t>& all = queries(key);
  const auto next = std::ranges::lower_bound(all, std::max(learned_, since));
  return next != all.end() && allows(*next) ? *next : kNoStep;
}

std::size_t Obligations::last_query(std::uint64_t key, std::size_t since) const {
  return learned_ > since && std::ranges::binary_search(queries(key), learned_ - 1) ? learned_ - 1
                                                                                    : kNoStep;
}

// Go offers each file to epoll, with the address of some record as its data. The instance may be
// one that the rerun has made.
std::uint64_t Obligations::key_of_query(int number, const CallArguments& arguments,
                                        std::uint64_t digest) {
  if (number != SYS_epoll_ctl) return digest;
  return digest_of_written(std::as_bytes(std::span(arguments).subspan(1, 2)));
}

const RecordedStep* Obligations::take_random(std::uint64_t digest) {
  std::deque<std::size_t>& left = random_[digest];
  if (left.empty()) return nullptr;
  const RecordedStep* const first = &step(left.front());
  left.pop_front();
  return first;
}

// The data of an interest may be just the number of its descriptor, which was another file's
// before.
Result<Bytes> Obligations::events_of(std::size_t index) {
  DROVER_TRY(const Bytes all, output_of(step(index), journal_));
  const RecordedFile& epoll = *files_.of_step(index);
  Bytes others;
  for (std::size_t at = 0; at + sizeof(epoll_event) <= all.size(); at += sizeof(epoll_event)) {
    const std::uint64_t data = *record_at<std::uint64_t>(all, at + offsetof(epoll_event, data));
    const auto is_own = [&](const EpollInterest& interest) {
      const RecordedFile* const file = files_.in_process(interest.fd);
      return interest.epoll_fd == epoll.fd && interest.data == data && file != nullptr &&
             file->use == RecordedFile::kOwn && file->since <= index;
    };
    if (epoll.facts == nullptr || std::ranges::none_of(process_.facts().interests, is_own))
      others.append_range(ByteView(all).subspan(at, sizeof(epoll_event)));
  }
  return others;
}

Status Obligations::take_call(std::size_t index) {
  const RecordedStep& call = step(index);
  const int number = call.number();
  const CallArguments& arguments = call.call->arguments;
  const CallRole role = role_of_ended_call(number, arguments, call.result);
  const RecordedFile* const file = files_.of_step(index);
  RecordedStream* const stream = file != nullptr ? file->stream : nullptr;
  const bool is_of_own = file != nullptr && file->use == RecordedFile::kOwn &&
                         (number == SYS_read || writes_to_stream(number));
  const bool is_done_anew =
      file != nullptr && !(number == SYS_epoll_ctl && call.result == -EPERM) &&
      (file->use == RecordedFile::kSkipped || file->use == RecordedFile::kReread);
  has_set_affinity_ = has_set_affinity_ || number == SYS_sched_setaffinity;
  if (is_of_own || is_done_anew || role == CallRole::kOfThread || role == CallRole::kAdvice ||
      role == CallRole::kNewThread)
    return {};
  if (number == SYS_getrandom) {
    random_[call.digest].push_back(index);
  } else if (role == CallRole::kWrite && stream != nullptr) {
    if (stream->facts == nullptr && file->opened == kNoStep) last_write_to_unknown_ = index + 1;
    if (!is_of_kind(*stream, DescriptorFacts::kNull))
      stream->written.add({index, call.call->written_bytes, call.call->written_digest,
                           std::cmp_not_equal(call.result, call.call->written_bytes), call.tid});
  } else if (role == CallRole::kRead && stream != nullptr) {
    take_read(index, *stream);
  } else if (waits_in_epoll(number) && call.result > 0 && stream != nullptr) {
    DROVER_TRY(const Bytes events, events_of(index));
    if (events.empty()) {
      empty_waits_[key_of_wait(number, arguments, call.digest)].push_back(index);
      return {};
    }
    stream->inputs.push_back(index);
    required_.insert(index);
  } else if (role == CallRole::kQuery || role == CallRole::kWait) {
    queries_[key_of_query(number, arguments, call.digest)].push_back(index);
    if (role == CallRole::kWait && call.result == 0)
      empty_waits_[key_of_wait(number, arguments, call.digest)].push_back(index);
    if (role == CallRole::kQuery && stream != nullptr && number != SYS_read &&
        !writes_to_stream(number))
      descriptor_queries_.push_back(index);
    if (tells_size(number) && call.result == 0) DROVER_CHECK(note_status(index));
  } else {
    add_barrier(index);
  }
  // What the program has learned of a file's size, or has answered to a prompt, rests on its
  // writes.
  if (stream != nullptr) {
    const bool rests_on_writes = is_of_kind(*stream, DescriptorFacts::kTerminal)
                                     ? role == CallRole::kRead
                                     : tells_size(number) || role == CallRole::kRead ||
                                           (file->last_barrier == index + 1 && number != SYS_close);
    if (rests_on_writes) stream->revocable_from = index + 1;
  }
  return {};
}

// It may be that of a file which the process writes, asked for by its path.
Status Obligations::note_status(std::size_t index) {
  const auto is_unread = [](const RecordedStream& stream) {
    return stream.facts != nullptr && stream.facts->unread_bytes > 0;
  };
  if (process_.facts().deleted_files.empty() &&
      std::ranges::none_of(process_.facts().descriptors, &DescriptorFacts::unread_bytes))
    return {};
  DROVER_TRY(const Bytes status, output_of(step(index), journal_));
  for (RecordedStream& stream : files_.streams())
    if (is_unread(stream) && is_status_of(status, stream.facts->inode))
      stream.revocable_from = index + 1;
  return {};
}

// A program that follows a file finds its end any number of times. But each end of a terminal's
// input was typed.
void Obligations::take_read(std::size_t index, RecordedStream& stream) {
  const bool repeats_end = step(index).result == 0 && !stream.inputs.empty() &&
                           step(stream.inputs.back()).result == 0 &&
                           !is_of_kind(stream, DescriptorFacts::kTerminal);
  if (repeats_end) {
    queries_[step(index).digest].push_back(index);
    return;
  }
  stream.inputs.push_back(index);
  required_.insert(index);
  // The end of a file that grows would be stale after a later step.
  const bool may_grow = stream.facts == nullptr || (is_of_kind(stream, DescriptorFacts::kRegular) &&
                                                    stream.facts->is_unchanged == 0);
  if (may_grow && std::cmp_less(step(index).result, step(index).call->arguments[2])) {
    gates_.insert(index);
    outputs_.insert(index);
  }
}

void Obligations::add_barrier(std::size_t index) {
  const RecordedStep& barrier = step(index);
  barriers_.push_back(index);
  required_.insert(index);
  gates_.insert(index);
  outputs_.insert(index);
  awaited_.insert(barrier.digest);
  if (barrier.kind != RecordedStep::kCall) return;
  if (may_remove_path(barrier.number())) removals_.push_back(index);
  if (call_has(barrier.number(), barrier.call->arguments,
               CallFlag::kChangesLimits | CallFlag::kChangesSchedule))
    last_change_of_process_ = index + 1;
}

// A descriptor that has been closed may have been a duplicate, whose bytes lie between the others.
void Obligations::require_writes() {
  for (RecordedStream& stream : files_.streams()) {
    if (is_of_kind(stream, DescriptorFacts::kTerminal))
      stream.written.allow_revoking(UINT64_MAX, stream.revocable_from);
    if (is_of_kind(stream, DescriptorFacts::kRegular) && stream.facts->unread_bytes > 0)
      stream.written.allow_revoking(stream.facts->unread_bytes,
                                    std::max(stream.revocable_from, last_write_to_unknown_));
    for (const WrittenStream::Portion& portion : stream.written.required()) {
      required_.insert(portion.step);
      gates_.insert(portion.step);
      outputs_.insert(portion.step);
    }
  }
}

void Obligations::find_steps_before_writes() {
  std::set<std::int32_t> readers;
  for (const std::size_t index : required_)
    if (step(index).number() == SYS_read) readers.insert(step(index).tid);
  std::map<std::int32_t, std::size_t> last_of_thread;
  for (const std::size_t index : required_) {
    const std::int32_t tid = step(index).tid;
    const auto [last, is_first] = last_of_thread.try_emplace(tid, index);
    const std::size_t before = std::exchange(last->second, index);
    if (!writes_to_stream(step(index).number()) || !readers.contains(tid)) continue;
    if (is_first)
      first_writes_[tid] = index;
    else
      before_writes_.insert(before);
  }
}

}  // namespace drover

#include "migrate/guest/rerun/recorded_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/close_range.h>
#include <sys/epoll.h>
#include <sys/syscall.h>

#include <algorithm>
#include <set>

#include "common/keepalive.h"
#include "migrate/journal/call_roles.h"

namespace drover {
namespace {

bool may_pass_descriptors(const RecordedStep& step) {
  return is_clone(step.number()) || step.number() == SYS_fork ||
         call_has(step.number(), step.call->arguments, CallFlag::kSendsFds);
}

}  // namespace

Status RecordedFiles::classify() {
  of_step_.resize(run_.steps.size());
  for (std::size_t index = 0; index < run_.steps.size(); ++index) DROVER_CHECK(take_step(index));
  for (const DescriptorFacts& facts : process_.facts().descriptors) {
    current(facts.fd).facts = &facts;
    process_.keep_free_up_to(facts.fd);
  }
  DROVER_CHECK(skip_unchanged_files());
  skip_private_objects();
  for (const DescriptorFacts& facts : process_.facts().descriptors) {
    DROVER_CHECK(reread_if_unchanged(*open_.at(facts.fd)));
    if (facts.first == facts.fd) DROVER_CHECK(make_own_channel(facts.fd));
  }
  make_streams();
  find_deleted_files();
  return {};
}

RecordedFile* RecordedFiles::at(int fd, std::size_t step) {
  const auto found = by_number_.find(fd);
  if (found == by_number_.end()) return nullptr;
  std::deque<RecordedFile*>& files = found->second;
  while (!files.empty() && files.front()->closed < step) files.pop_front();
  return files.empty() ? nullptr : files.front();
}

std::size_t RecordedFiles::first_skipped(std::uint64_t digest) const {
  const auto found = skipped_.find(digest);
  return found != skipped_.end() ? found->second : kNoStep;
}

RecordedFile* RecordedFiles::in_process(int fd) {
  const auto found = open_.find(fd);
  return found != open_.end() && found->second->facts != nullptr ? found->second : nullptr;
}

Status RecordedFiles::add_adjustments(std::vector<Adjustment>& adjustments) {
  for (const OwnChannel& channel : channels_) channel.add_adjustments(adjustments);
  for (const auto& [fd, file] : open_) {
    if (file->use == RecordedFile::kSkipped && file->facts != nullptr)
      adjustments.push_back({Adjustment::kClose, fd});
    if (file->use != RecordedFile::kReread) continue;
    DROVER_TRY(const auto offset,
               process_.call(SYS_lseek, {static_cast<std::uint64_t>(file->alias), 0, SEEK_CUR}));
    if (!offset || offset->result < 0) return refusal("the offset in a file is not known");
    adjustments.push_back({Adjustment::kSeek, fd, static_cast<std::uint64_t>(offset->result)});
    adjustments.push_back({Adjustment::kClose, file->alias});
  }
  return {};
}

RecordedFile& RecordedFiles::current(int fd) {
  RecordedFile*& file = open_[fd];
  if (file == nullptr) file = &files_.emplace_back(fd, last_closed_[fd]);
  return *file;
}

Status RecordedFiles::take_step(std::size_t index) {
  const RecordedStep& step = run_.steps[index];
  if (step.kind != RecordedStep::kCall) return {};
  const int number = step.number();
  const CallArguments& a = step.call->arguments;
  const CallRole role = role_of_ended_call(number, a, step.result);
  const bool is_barrier = role == CallRole::kBarrier;
  const bool opens = call_has(number, a, CallFlag::kOpensFile) && step.result >= 0;
  if (is_barrier && may_pass_descriptors(step)) {
    last_sharing_ = index + 1;
    for (auto& [fd, file] : open_) {
      file->is_pinned = true;
      file->is_private_object = false;
    }
  }
  if (is_barrier && (number == SYS_chdir || number == SYS_fchdir || number == SYS_chroot))
    has_changed_directory_ = true;
  for (const int fd : descriptors_of_call(number, a)) {
    if (fd < 0 || (role == CallRole::kWait && !waits_in_epoll(number))) continue;
    RecordedFile& file = current(fd);
    if (of_step_[index] == nullptr && !opens) (of_step_[index] = &file)->steps.push_back(index);
    if (is_barrier && number != SYS_fsync && number != SYS_fdatasync) file.last_barrier = index + 1;
    file.is_pinned = file.is_pinned || (is_barrier && !only_reads_file(number, a));
    if (number == SYS_close && fd < INT32_MAX && step.result != -EBADF)
      process_.keep_free_up_to(fd);
  }
  if (opens) {
    RecordedFile& file = current(static_cast<int>(step.result));
    file.opened = index;
    of_step_[index] = &file;
  }
  if (!is_barrier) return {};
  DROVER_CHECK(take_private_objects(index));
  if (number == SYS_close) close(static_cast<int>(a[0]), index);
  if ((number == SYS_dup2 || number == SYS_dup3) && a[0] != a[1])
    close(static_cast<int>(a[1]), index);
  if (number != SYS_close_range) return {};
  for (const auto& [fd, file] : std::map(open_)) {
    if (static_cast<unsigned>(fd) < a[0] || static_cast<unsigned>(fd) > a[1]) continue;
    file->is_pinned = true;
    file->is_private_object = false;
    if ((a[2] & CLOSE_RANGE_CLOEXEC) == 0) close(fd, index);
  }
  return {};
}

Status RecordedFiles::take_private_objects(std::size_t index) {
  const RecordedStep& step = run_.steps[index];
  const CallArguments& a = step.call->arguments;
  std::vector<int> fds = descriptors_of_call(step.number(), a);
  std::erase_if(fds, [](int fd) { return fd < 0; });
  const bool makes = makes_private_object(step.number(), a);
  if (makes) fds = {static_cast<int>(step.result)};
  if (makes && step.number() == SYS_pipe2) {
    DROVER_TRY(const Bytes ends, output_of(step, journal_));
    DROVER_TRY(const auto both, (decode_record<std::array<int, 2>>(ends, "journal")));
    fds.assign_range(both);
  }
  for (const int fd : fds) {
    RecordedFile& file = current(fd);
    if (makes) file.opened = index;
    if (makes) of_step_[index] = &file;
    file.is_private_object =
        makes || (file.is_private_object && only_uses_private_objects(step.number(), a));
    if (fds.size() == 2) file.partners.push_back(&current(fds[fds[0] == fd ? 1 : 0]));
  }
  return {};
}

void RecordedFiles::close(int fd, std::size_t step) {
  if (const auto closed = open_.extract(fd)) closed.mapped()->closed = last_closed_[fd] = step;
}

// A call that matches a barrier waits for its turn, so the same opening is either always skipped or
// never. A program that opens a file as descriptor 0, 1 or 2 depends on that number.
Status RecordedFiles::skip_unchanged_files() {
  std::set<std::uint64_t> required;
  for (const RecordedStep& step : run_.steps)
    if (step.kind == RecordedStep::kCall && step.result < 0 && !step.call->path.empty())
      required.insert(step.digest);
  for (const RecordedFile& file : files_) {
    if (file.opened == kNoStep) continue;
    keep_alive();
    const RecordedStep& open = run_.steps[file.opened];
    const std::string& path = open.call->path;
    const bool is_found_again =
        path.starts_with('/') ||
        (!has_changed_directory_ &&
         (open.number() == SYS_open || static_cast<int>(open.call->arguments[0]) == AT_FDCWD));
    auto state = SettledProcess::PathState::kUnknown;
    if (!path.empty() && is_found_again && !file.is_pinned && file.fd > STDERR_FILENO) {
      DROVER_TRY(state, process_.state_of(AT_FDCWD, path, /*follows=*/true));
    }
    bool may_skip = state == SettledProcess::PathState::kOfMachine;
    if (state == SettledProcess::PathState::kUnchanged) {
      DROVER_TRY(may_skip, has_only_seen(file, process_.inode_of(path)));
      if (may_skip) {
        DROVER_TRY(may_skip, reads_the_same({path, 0, file.steps}));
      }
    }
    if (!may_skip) required.insert(open.digest);
  }
  for (RecordedFile& file : files_) {
    if (file.opened == kNoStep || required.contains(run_.steps[file.opened].digest)) continue;
    file.use = RecordedFile::kSkipped;
    skipped_.try_emplace(run_.steps[file.opened].digest, file.opened);
  }
  return {};
}

// The path may lead to another file by now, and a lookup through a directory has seen another one.
Result<bool> RecordedFiles::has_only_seen(const RecordedFile& file, std::uint64_t inode) {
  for (const std::size_t index : file.steps) {
    const RecordedStep& step = run_.steps[index];
    if (step.number() != SYS_fstat && !syscall_row(step.number()).lookup) continue;
    DROVER_TRY(const Bytes status, output_of(step, journal_));
    if (!is_status_of(status, inode)) return false;
  }
  return file.facts == nullptr || file.facts->inode == inode;
}

// An epoll instance that has watched any other file has to be repeated, and with it all that it has
// watched.
void RecordedFiles::skip_private_objects() {
  std::set<std::uint64_t> required;
  for (bool has_changed = true; has_changed;) {
    has_changed = false;
    for (RecordedFile& file : files_) {
      if (file.opened == kNoStep) continue;
      const std::uint64_t digest = run_.steps[file.opened].digest;
      if (file.is_private_object && !required.contains(digest) &&
          (file.facts == nullptr || file.facts->is_private != 0) &&
          std::ranges::all_of(file.partners, &RecordedFile::is_private_object))
        continue;
      const bool is_new = required.insert(digest).second;
      has_changed = std::exchange(file.is_private_object, false) || is_new || has_changed;
    }
  }
  for (RecordedFile& file : files_)
    if (file.is_private_object) file.use = RecordedFile::kSkipped;
}

Status RecordedFiles::reread_if_unchanged(RecordedFile& file) {
  const DescriptorFacts& facts = *file.facts;
  const auto only_reads = [&](std::size_t step) {
    const int number = run_.steps[step].number();
    return number != SYS_fcntl && number != SYS_ioctl;
  };
  const auto is_duplicate = [&](const DescriptorFacts& other) {
    return other.first == facts.first && other.fd != facts.fd;
  };
  if (facts.kind != DescriptorFacts::kRegular || facts.is_unchanged == 0 || facts.is_private == 0 ||
      (facts.flags & (O_ACCMODE | O_PATH)) != O_RDONLY || file.opened != kNoStep ||
      file.is_pinned || last_sharing_ > 0 || !process_.may_open_again(facts.inode) ||
      (file.last_barrier > 0 && !std::ranges::all_of(file.steps, only_reads)) ||
      std::ranges::any_of(process_.facts().descriptors, is_duplicate))
    return {};
  const auto offset = offset_at_image(file);
  if (!offset) return {};
  const std::string path = fmt::format("/proc/self/fd/{}", file.fd);
  DROVER_TRY(const bool is_same, reads_the_same({path, *offset, file.steps, facts.count}));
  if (!is_same) return {};
  DROVER_TRY(const auto alias, process_.open(path, *offset));
  if (!alias) return {};
  file.use = RecordedFile::kReread;
  file.alias = *alias;
  return {};
}

Result<bool> RecordedFiles::reads_the_same(ReadCheck check) {
  if (check.steps.empty()) return true;
  DROVER_TRY(const bool holds, check.holds(run_, process_, journal_));
  if (holds) checks_.push_back(std::move(check));
  return holds;
}

// The lost body may have told another process that it is done with a file.
Status RecordedFiles::check_still_unchanged() {
  DROVER_TRY(bool is_same, process_.are_paths_as_they_were());
  for (auto check = checks_.begin(); is_same && check != checks_.end(); ++check) {
    DROVER_TRY(is_same, check->holds(run_, process_, journal_));
  }
  return is_same ? Status{} : refusal("one of its input files has changed during the recovery");
}

// A process that shared the offset may have ended since, which the ReadCheck shows.
std::optional<std::uint64_t> RecordedFiles::offset_at_image(const RecordedFile& file) const {
  std::uint64_t known = file.facts->count, moved = 0;
  for (const std::size_t index : file.steps) {
    const RecordedStep& step = run_.steps[index];
    if (step.result < 0) continue;
    const auto result = static_cast<std::uint64_t>(step.result);
    if (step.number() == SYS_read || step.number() == SYS_readv) moved += result;
    if (step.number() != SYS_lseek) continue;
    if (static_cast<int>(step.call->arguments[2]) != SEEK_CUR) return std::nullopt;
    known = result - step.call->arguments[1];
    break;
  }
  return moved <= known ? std::optional(known - moved) : std::nullopt;
}

// What it had at the image follows from what it has now. A pipe that had more than one byte is no
// means of waking, and another process may have written those.
Status RecordedFiles::make_own_channel(std::int32_t first) {
  std::vector<RecordedFile*> ends;
  for (const DescriptorFacts& facts : process_.facts().descriptors)
    if (facts.first == first) ends.push_back(open_.at(facts.fd));
  const DescriptorFacts *reader = nullptr, *writer = nullptr;
  const bool is_pipe = ends.front()->facts->kind == DescriptorFacts::kPipe;
  if (!is_pipe && ends.front()->facts->kind != DescriptorFacts::kEventFd) return {};
  std::uint64_t count = ends.front()->facts->count;
  const RecordedStep* first_read = nullptr;
  for (const RecordedFile* const end : ends) {
    const DescriptorFacts& facts = *end->facts;
    if (facts.is_private == 0 || (facts.flags & O_CLOEXEC) == 0 ||
        end->use == RecordedFile::kSkipped)
      return {};
    if ((facts.flags & O_ACCMODE) != O_WRONLY) reader = &facts;
    if ((facts.flags & O_ACCMODE) != O_RDONLY) writer = &facts;
    for (const std::size_t index : end->steps) {
      const RecordedStep& step = run_.steps[index];
      const CallRole role = role_of_ended_call(step.number(), step.call->arguments, step.result);
      if (role == CallRole::kBarrier && step.number() != SYS_epoll_ctl &&
          step.number() != SYS_fcntl && step.number() != SYS_ioctl)
        return {};
      if (role == CallRole::kWrite)
        count -= is_pipe ? static_cast<std::uint64_t>(step.result) : step.call->written_digest;
      if (role != CallRole::kRead) continue;
      DROVER_TRY(const Bytes bytes, output_of(step, journal_));
      count += is_pipe ? bytes.size() : record_at<std::uint64_t>(bytes).value_or(0);
      if (first_read == nullptr && !bytes.empty()) first_read = &step;
    }
  }
  const auto needs_more_than_edges = [&](const EpollInterest& interest) {
    return (interest.events & (EPOLLOUT | EPOLLONESHOT)) != 0 &&
           std::ranges::contains(ends, interest.fd, &RecordedFile::fd);
  };
  if (reader == nullptr || writer == nullptr || count > (is_pipe ? 1 : INT64_MAX) ||
      (count > 0 && ((is_pipe && first_read == nullptr) || may_have_had_unknown_writers())) ||
      std::ranges::any_of(process_.facts().interests, needs_more_than_edges))
    return {};
  Bytes bytes;
  if (is_pipe && count > 0) {
    DROVER_TRY(bytes, output_of(*first_read, journal_));
    bytes.resize(1);
  }
  OwnChannel& channel = channels_.emplace_back(*reader, *writer, is_pipe ? 0 : count, bytes);
  for (RecordedFile* const end : ends) {
    end->use = RecordedFile::kOwn;
    end->channel = &channel;
  }
  return {};
}

// A child, or a descriptor that has been closed since, may have shared a channel.
bool RecordedFiles::may_have_had_unknown_writers() const {
  for (std::size_t index = 0; index < run_.steps.size(); ++index) {
    const RecordedStep& step = run_.steps[index];
    const RecordedFile* const file = of_step_[index];
    if ((step.number() == SYS_wait4 && step.result > 0) || step.number() == SYS_waitid ||
        (writes_to_stream(step.number()) && file != nullptr && file->facts == nullptr &&
         file->opened == kNoStep))
      return true;
  }
  return last_sharing_ > 0;
}

void RecordedFiles::make_streams() {
  std::map<std::int32_t, RecordedStream*> of_first;
  for (RecordedFile& file : files_) {
    if (file.use != RecordedFile::kSkipped) by_number_[file.fd].push_back(&file);
    if (file.use != RecordedFile::kStream) continue;
    const DescriptorFacts* const facts = file.facts;
    if (facts != nullptr) file.stream = of_first[facts->first];
    if (file.stream == nullptr) file.stream = &make_stream(file);
    if (facts == nullptr) continue;
    of_first[facts->first] = file.stream;
    if ((facts->flags & O_ACCMODE) != O_RDONLY) file.stream->writer_fd = file.fd;
  }
}

// The reply to a close(2) is the first one for that descriptor after home has noted the call.
void RecordedFiles::find_deleted_files() {
  std::map<int, std::map<std::uint64_t, RecordedStream*>> by_reply;
  for (const RecordedFile& file : files_)
    if (file.closed != kNoStep && run_.steps[file.closed].frame)
      by_reply[file.fd][*run_.steps[file.closed].frame] = file.stream;
  for (const DescriptorFacts& deleted : process_.facts().deleted_files) {
    const auto closed = by_reply[deleted.fd].lower_bound(deleted.count);
    if (closed != by_reply[deleted.fd].end() && closed->second != nullptr &&
        deleted.kind == DescriptorFacts::kRegular)
      closed->second->facts = &deleted;
  }
}

RecordedStream& RecordedFiles::make_stream(const RecordedFile& file) {
  const DescriptorFacts* const facts = file.facts;
  const bool may_divide =
      facts != nullptr
          ? facts->kind == DescriptorFacts::kRegular || facts->kind == DescriptorFacts::kPipe ||
                facts->kind == DescriptorFacts::kTerminal
          : file.opened != kNoStep && run_.steps[file.opened].number() != SYS_eventfd2;
  return streams_.emplace_back(facts, may_divide);
}

}  // namespace drover

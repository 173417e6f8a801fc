#include "remote-syscall/home/ahead/read_ahead.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <span>
#include <string>
#include <utility>

#include "common/clock.h"
#include "common/keepalive.h"
#include "common/process/memory/memory_map.h"
#include "common/process/proc_status.h"
#include "remote-syscall/body_messages.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

/// For less it is not worth looking at all descriptors of all processes.
constexpr std::int64_t kBytesWorthSearch = 256 << 10;
constexpr std::size_t kMostFdsOfReader = 1024;

/// Then no collected write depends on the offset, which cannot be put right once P has been killed.
bool is_only_read(const HomeFile& file) {
  return (fcntl(file.get(), F_GETFL) & O_ACCMODE) == O_RDONLY;
}

/// As a shell does that has redirected a command's input (proc_pid_syscall(5)).
bool waits_for_child(pid_t pid) {
  const auto call = read_proc_file("/proc/" + std::to_string(pid) + "/syscall");
  const long number = call ? std::strtol(call->c_str(), nullptr, 10) : 0;
  return number == SYS_wait4 || number == SYS_waitid;
}

/// As text that changes when they do (proc_tid_children(5)).
std::string children_of(const std::vector<pid_t>& parents) {
  std::string all;
  for (const pid_t pid : parents) {
    const auto children = read_proc_file(fmt::format("/proc/{0}/task/{0}/children", pid));
    all += children ? *children : "";
  }
  return all;
}

/// Whether all are ancestors of the process, with one thread and one child each: the end of another
/// child would end their wait.
bool are_simple_ancestors(std::vector<pid_t> others, pid_t pid) {
  for (pid_t at = pid; at > 0 && !others.empty();) {
    const auto status = ProcStatus::read(at);
    if (!status) return false;
    const bool is_other = std::ranges::find(others, at) != others.end();
    if (is_other && status->decimal("Threads") == 1U &&
        std::ranges::count(children_of({at}), ' ') == 1)
      std::erase(others, at);
    at = static_cast<pid_t>(status->decimal("PPid").value_or(0));
  }
  return others.empty();
}

}  // namespace

Result<bool> HomeReadAhead::serve(const ReadAsked& asked, const IsInUse& is_in_use,
                                  SecureChannel& guest,
                                  const std::function<Status()>& before_news) {
  ReadHead head{.stream = asked.stream, .taken_ns = now_ns(CLOCK_MONOTONIC)};
  if (is_in_use(asked.fd) || !read(asked, head)) return false;
  keep_alive();
  DROVER_CHECK(before_news());
  DROVER_CHECK(guest.send(type(FrameType::kRead), std::as_bytes(std::span(&head, 1)),
                          ByteView(buffer_).first(size_read_)));
  return true;
}

Status HomeReadAhead::refuse(const ReadAsked& asked, SecureChannel& guest) {
  return guest.send(type(FrameType::kRead),
                    encode_record(ReadHead{.stream = asked.stream, .is_refused = 1}));
}

bool HomeReadAhead::read(const ReadAsked& asked, ReadHead& head) {
  const HomeFile* const file = files_.readable(asked.fd);
  struct stat before {};
  if (file == nullptr || !file->read_status(before) ||
      is_changing(before.st_ctim.tv_sec, before.st_ctim.tv_nsec)) {
    return false;
  }
  const bool begins = asked.offset == ReadAsked::kAtPosition;
  head.offset = begins ? lseek(file->get(), 0, SEEK_CUR) : asked.offset;
  head.inode = before.st_ino;
  if (head.offset < 0 || (begins && !(is_only_read(*file) && has_no_duplicate(asked.fd))) ||
      !is_only_reader(asked.fd, before.st_size - head.offset)) {
    return false;
  }
  Stream& stream = streams_[asked.fd];
  if (begins) {
    const bool is_shared = !files_.holders(asked.fd)->others.empty();
    stream = {asked.stream, before.st_ctim, head.offset,
              is_shared ? files_.duplicate(asked.fd) : OwnedFd()};
  }
  const bool is_settled =
      !file->is_remote() &&
      settled_.is_settled(file->fd(), before, static_cast<std::uint64_t>(head.offset), asked.size);
  buffer_.resize(std::max<std::size_t>(buffer_.size(), asked.size));
  const ssize_t got = file->read_at(head.offset, std::span(buffer_).first(asked.size));
  struct stat after {};
  // One read(2) may take bytes of several pieces, so all are of one state of the file.
  if (got < 0 || !file->read_status(after) || stream.id != asked.stream ||
      after.st_ctim.tv_sec != stream.changed.tv_sec ||
      after.st_ctim.tv_nsec != stream.changed.tv_nsec) {
    return false;
  }
  size_read_ = static_cast<std::size_t>(got);
  head.is_news = is_settled ? 0 : 1;
  // Fewer bytes are to mean the end, not a bad block.
  return size_read_ == asked.size || head.offset + got >= after.st_size;
}

// Another thread, or process, may have closed it, or P may be gone.
bool HomeReadAhead::seek(int fd, std::int64_t position) {
  const auto stream = streams_.find(fd);
  if (stream != streams_.end() && stream->second.shared) {
    const int shared = stream->second.shared.get();
    if (lseek(shared, 0, SEEK_CUR) != std::exchange(stream->second.offset, position)) return false;
    lseek(shared, position, SEEK_SET);
  } else if (const HomeFile* const file = files_.readable(fd)) {
    lseek(file->get(), position, SEEK_SET);
  }
  return true;
}

void HomeReadAhead::catch_up_shared(const CatchUp& message) {
  for (const FileStep& step : message.steps) {
    const bool goes_on =
        step.kind == FileStep::kSeek && streams_.contains(step.fd) && seek(step.fd, step.position);
    if (!goes_on) forget(step.fd);
  }
}

bool HomeReadAhead::has_no_duplicate(int fd) const {
  const auto all = open_descriptors(pid_, kMostFdsOfReader);
  return all && std::ranges::none_of(*all, [&](int other) {
           return other != fd && is_same_description(pid_, fd, pid_, other);
         });
}

bool HomeReadAhead::is_only_reader(int fd, std::int64_t bytes_left) {
  constexpr int kPauseForEachSearchTime = 50;
  std::optional<HomeFiles::Holders>& holders = files_.holders(fd);
  if (holders && !holders->may_read && children_of(holders->others) != holders->children)
    holders.reset();
  if (!holders) {
    const auto began = std::chrono::steady_clock::now();
    if (bytes_left < kBytesWorthSearch || began < next_search_) return false;
    holders = HomeFiles::Holders{other_holders(pid_, fd)};
    holders->may_read = !are_simple_ancestors(holders->others, pid_);
    holders->children = children_of(holders->others);
    next_search_ = began + kPauseForEachSearchTime * (std::chrono::steady_clock::now() - began);
  }
  return !holders->may_read && std::ranges::all_of(holders->others, waits_for_child);
}

}  // namespace drover

#include "remote-syscall/home/writes/unwritten_output.h"

#include <linux/close_range.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <iterator>
#include <set>
#include <string>
#include <utility>

namespace drover {
namespace {

/// The file has been cut short since, or is closed and removed: the bytes would be gone anyway.
bool is_given_up(const WriteTarget& target) {
  struct stat status {};
  return fstat(target.duplicate.get(), &status) == 0 &&
         (status.st_size < target.size_at_error || (target.is_closed && status.st_nlink == 0));
}

}  // namespace

void UnwrittenOutput::add(std::vector<BackgroundWriter::Write> writes) {
  std::ranges::move(writes, std::back_inserter(writes_));
}

std::vector<BackgroundWriter::Write> UnwrittenOutput::take() {
  std::set<const WriteTarget*> given_up;
  for (const BackgroundWriter::Write& write : writes_) {
    WriteTarget& target = *write.target;
    const int error = target.error.exchange(0);
    if (error == 0) continue;
    if (is_given_up(target))
      given_up.insert(&target);
    else
      being_tried_.push_back({write.target, error});
  }
  std::erase_if(writes_, [&](const auto& write) { return given_up.contains(write.target.get()); });
  return std::exchange(writes_, {});
}

std::optional<Error> UnwrittenOutput::loss() const {
  if (writes_.empty()) return std::nullopt;
  const WriteTarget& target = *writes_.front().target;
  return Error{target.error, "output is lost: a buffered write to descriptor " +
                                 std::to_string(target.fd_in_p) + " failed"};
}

int UnwrittenOutput::error_of(const CallRequest& request) const {
  return request.has(CallFlag::kReportsWriteError) ? error_on(request.arguments[0]) : 0;
}

std::int64_t UnwrittenOutput::result_of(const CallRequest& request, std::int64_t result) {
  if (!may_lack_bytes() || result < 0) return result;
  const auto first = static_cast<unsigned>(request.arguments[0]);
  const auto second = static_cast<unsigned>(request.arguments[1]);
  if (request.number == SYS_close) {
    result = -error_on(first);
    note_closed(first, first);
  }
  if (request.has(CallFlag::kChangesSecondFd) && first != second) note_closed(second, second);
  if (request.number == SYS_close_range && (request.arguments[2] & CLOSE_RANGE_CLOEXEC) == 0)
    note_closed(first, second);
  return result;
}

int UnwrittenOutput::error_on(std::uint64_t fd) const {
  const auto is_on_fd = [&](const std::shared_ptr<WriteTarget>& target) {
    return !target->is_closed && target->fd_in_p == static_cast<int>(fd);
  };
  const auto failed = std::ranges::find_if(writes_, is_on_fd, &BackgroundWriter::Write::target);
  if (failed != writes_.end()) return failed->target->error;
  const auto tried = std::ranges::find_if(being_tried_, is_on_fd, &Failure::target);
  return tried != being_tried_.end() ? tried->error : 0;
}

void UnwrittenOutput::note_closed(unsigned first_fd, unsigned last_fd) {
  const auto note = [&](WriteTarget& target) {
    const auto fd = static_cast<unsigned>(target.fd_in_p);
    if (fd >= first_fd && fd <= last_fd) target.is_closed = true;
  };
  for (const BackgroundWriter::Write& write : writes_) note(*write.target);
  for (const Failure& failure : being_tried_) note(*failure.target);
}

}  // namespace drover

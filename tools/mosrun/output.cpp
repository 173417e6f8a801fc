#include "tools/mosrun/output.h"

#include <fcntl.h>
#include <unistd.h>

namespace drover::mosrun {

Result<Collected> Collected::make() {
  Collected files;
  DROVER_TRY(files.out, scratch_file());
  DROVER_TRY(files.err, scratch_file());
  return files;
}

Result<Collected> Collected::in_files(const std::string& out, const std::string& err, bool goes_on,
                                      mode_t mode) {
  Collected files;
  for (const auto& [file, path] : {std::pair(&files.out, out), std::pair(&files.err, err)}) {
    file->reset(::open(path.c_str(),
                       O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC | (goes_on ? 0 : O_TRUNC), mode));
    if (!*file) return errno_error(path);
  }
  return files;
}

Status OutputQueue::add(std::size_t turn, Outcome outcome, const Collected& output) {
  if (broken_) broken_ = take(turn, std::move(outcome), output);
  return broken_;
}

Status OutputQueue::take(std::size_t turn, Outcome outcome, const Collected& output) {
  const Extent out = outcome.is_over() ? extent_of(output.out) : Extent();
  const Extent err = extent_of(output.err);
  outcome.output_bytes = out.size;
  if (keep_order_ && turn != next_) {
    Held held{std::move(outcome), {}, {}};
    DROVER_TRY(held.out, spool(output.out, out));
    DROVER_TRY(held.err, spool(output.err, err));
    held_.emplace(turn, std::move(held));
    return {};
  }
  DROVER_CHECK(pass(outcome, output.out, out, output.err, err));
  while (const auto first = held_.extract(next_)) {
    const Held& held = first.mapped();
    DROVER_CHECK(pass(held.outcome, spool_, held.out, spool_, held.err));
  }
  if (held_.empty()) spool_.reset();
  return {};
}

Status OutputQueue::pass(const Outcome& outcome, const OwnedFd& out, Extent of_out,
                         const OwnedFd& err, Extent of_err) {
  ++next_;
  DROVER_CHECK(copy_extent(out, of_out, STDOUT_FILENO, "standard output", await_room_));
  DROVER_CHECK(copy_extent(err, of_err, STDERR_FILENO, "standard error", await_room_));
  return passed_(outcome);
}

Result<Extent> OutputQueue::spool(const OwnedFd& file, Extent extent) {
  if (extent.size == 0) return extent;
  if (!spool_) {
    DROVER_TRY(spool_, scratch_file());
  }
  const off_t offset = extent_of(spool_).size;
  DROVER_CHECK(copy_extent(file, extent, spool_.get(), "temporary file"));
  return Extent{offset, extent.size};
}

}  // namespace drover::mosrun

#include "remote-syscall/home/ahead/outputs.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>

#include "common/process/memory/memory_map.h"
#include "common/process/proc_status.h"
#include "remote-syscall/home/files/cached_status.h"
#include "remote-syscall/home/files/descriptors.h"

namespace drover {
namespace {

/// Each note costs some microseconds, so they end if a file is not truncated again.
constexpr int kNotesAfterTruncation = 64;

/// proc_pid_fdinfo(5). lseek(2) would wait for whoever is writing.
std::string descriptor_info(pid_t pid, int fd) {
  const auto info = read_proc_file(fmt::format("/proc/{}/fdinfo/{}", pid, fd));
  return info ? *info : "";
}

bool may_have_record_locks(pid_t pid) {
  constexpr std::size_t kMostLookedAt = 1024;
  const auto all = open_descriptors(pid, kMostLookedAt);
  return !all || std::ranges::any_of(*all, [pid](int fd) {
    const std::string info = descriptor_info(pid, fd);
    return info.empty() || info.find("POSIX") != std::string::npos;
  });
}

}  // namespace

void HomeOutputs::note_call(const CallRequest& request) {
  const CallArguments& a = request.arguments;
  const CallFlag flags = flags_of_call(request.number, a);
  if (has_any(flags, CallFlag::kLocksRecords)) uses_record_locks_ = true;
  if (has_any(flags, CallFlag::kChangesFirstFd)) emptied_.erase(static_cast<int>(a[0]));
  if (has_any(flags, CallFlag::kChangesSecondFd)) emptied_.erase(static_cast<int>(a[1]));
  if (has_any(flags, CallFlag::kChangesAnyFd)) emptied_.clear();
}

std::optional<Bytes> HomeOutputs::notes_after(const CallRequest& request, std::int64_t result) {
  const int first = static_cast<int>(request.arguments[0]);
  OutputNotes notes;
  new_file_.reset();
  if (result >= 0 && request.has(CallFlag::kOpensToWrite)) {
    if (const auto file = describe(static_cast<int>(result))) notes.files.push_back(*file);
    if (!notes.files.empty() && has_own_descriptors() && owns(notes.files.front().status))
      new_file_ = static_cast<int>(result);
    // Our duplicate would outlast a close by another process that shares P's descriptors.
    files_.drop_duplicate(static_cast<int>(result));
  }
  if (result == 0 && request.number == SYS_ftruncate) note_truncation(first);
  notes.may_redirect =
      result >= 0 && request.number == SYS_dup2 && may_redirect(first, static_cast<int>(result));
  for (auto& [fd, emptied] : emptied_) {
    --emptied.replies_left;
    std::optional<EmptyFile> file = describe(fd);
    if (!file || file->status.st_ctim.tv_sec != emptied.changed.tv_sec ||
        file->status.st_ctim.tv_nsec != emptied.changed.tv_nsec)
      continue;
    // A truncation also frees what fallocate(2) has reserved, and clears these bits.
    const bool only_sets_times = file->status.st_blocks == 0 && file->status.st_nlink == 0 &&
                                 (file->status.st_mode & (S_ISUID | S_ISGID)) == 0;
    file->may_truncate = only_sets_times && owns(file->status) ? 1 : 0;
    notes.files.push_back(*file);
  }
  std::erase_if(emptied_, [](const auto& one) { return one.second.replies_left == 0; });
  if (notes.files.empty() && !notes.may_redirect) return std::nullopt;
  for (EmptyFile& file : notes.files) files_.show_as_to_process(file.status);
  return notes.encode();
}

Status HomeOutputs::make(std::span<const FileStep> steps, Injection& injection,
                         const Scratch& scratch) {
  if (steps.size() > OutputNotes::kMostFiles + kStandardStreams)
    return malformed("catch-up: too many steps for outputs");
  constexpr std::array<timespec, 2> kOnlyMtime{{{0, UTIME_OMIT}, {0, UTIME_NOW}}};
  DROVER_CHECK(memory_.write_record(scratch.data(), kOnlyMtime));
  std::vector<InjectedCall> calls;
  for (const FileStep& step : steps) {
    const auto fd = static_cast<std::uint64_t>(step.fd);
    if (step.kind == FileStep::kTouch) {
      calls.push_back({"utimensat", SYS_utimensat, {fd, 0, scratch.data().value(), 0}});
    } else {
      files_.forget(step.fd);
      calls.push_back({"dup3", SYS_dup3, {static_cast<std::uint64_t>(step.position), fd, 0}});
    }
  }
  injection.wait_without_limit();
  waiting_ = true;
  const auto results = injection.call_each(memory_, calls);
  waiting_ = false;
  if (!results) return results.error();
  for (std::size_t i = 0; i < steps.size(); ++i) {
    const auto error = static_cast<int>(-results->at(i));
    if (steps[i].kind == FileStep::kRedirect) {
      if (error > 0) return Error{error, "redirect a standard stream of the process at home"};
    } else if (error > 0) {
      emptied_.erase(steps[i].fd);  // P makes the next truncation, and tells what is wrong
    } else {
      note_truncation(steps[i].fd);
    }
  }
  return {};
}

std::optional<EmptyFile> HomeOutputs::describe(int fd) {
  const HomeFile* const duplicate = fd >= kStandardStreams ? files_.readable(fd) : nullptr;
  EmptyFile file{.fd = fd};
  if (duplicate == nullptr || duplicate->is_remote() || !duplicate->read_status(file.status) ||
      file.status.st_size != 0 || !descriptor_info(memory_.pid(), fd).starts_with("pos:\t0\n"))
    return std::nullopt;
  const int mode = fcntl(duplicate->get(), F_GETFL) & O_ACCMODE;
  if (mode != O_WRONLY && mode != O_RDWR) return std::nullopt;
  file.may_read = mode == O_RDWR ? 1 : 0;
  return file;
}

// One note is left for a file that has just been opened.
void HomeOutputs::note_truncation(int fd) {
  emptied_.erase(fd);
  if (emptied_.size() + 1 == OutputNotes::kMostFiles || !has_own_descriptors()) return;
  const HomeFile* const duplicate = files_.readable(fd);
  struct stat status {};
  if (duplicate != nullptr && duplicate->read_status(status) && status.st_nlink == 0 &&
      status.st_size == 0)
    emptied_[fd] = {status.st_ctim, kNotesAfterTruncation};
}

// To close any descriptor of a file ends the process's record locks on it (fcntl(2)), and writes
// back to a file server (nfs(5)).
bool HomeOutputs::may_redirect(int source, int stream) {
  const pid_t pid = memory_.pid();
  if (source < kStandardStreams || stream >= kStandardStreams) return false;
  const std::string link = fmt::format("/proc/{}/fd/{}", pid, source);
  struct stat access {};  // the mode of the link says how it is open (proc_pid_fd(5))
  struct statx file {};
  if (lstat(link.c_str(), &access) != 0 || (access.st_mode & S_IWUSR) == 0 ||
      !read_cached_status(AT_FDCWD, link, STATX_TYPE, file) || !has_own_descriptors() ||
      (S_ISREG(file.stx_mode) && !files_.is_regular(source)))
    return false;
  if (!uses_record_locks_) uses_record_locks_ = may_have_record_locks(pid);
  return !*uses_record_locks_ && is_same_description(pid, source, pid, stream);
}

bool HomeOutputs::has_own_descriptors() {
  if (!has_own_descriptors_) has_own_descriptors_ = !shares_descriptor_table(memory_.pid());
  return *has_own_descriptors_;
}

/// Only the owner may set one time without the other (utimensat(2)).
bool HomeOutputs::owns(const struct stat& file) {
  constexpr std::size_t kOfFileSystem = 3;  // proc_pid_status(5)
  if (!user_) {
    if (const auto status = ProcStatus::read(memory_.pid()))
      user_ = status->decimal("Uid", kOfFileSystem);
  }
  return user_ == file.st_uid;
}

}  // namespace drover

#include "tools/mosrun/checkpoints.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cmath>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <thread>

#include "common/kernel_file.h"
#include "common/local/checkpoint_directory.h"
#include "common/text.h"
#include "tools/mosrun/files.h"

namespace drover::mosrun {
namespace {

/// A job that has just ended takes a moment to be gone.
constexpr std::chrono::milliseconds kEndPatience{2000};
constexpr std::chrono::milliseconds kNextLook{20};
constexpr std::string_view kFinishedWith = "finished with status ";

Error still_running(const std::string& directory) {
  return try_again(directory + ": its job is still running");
}

Status make_own_directory(const std::string& directory) {
  std::error_code ignored;  // mkdir says why
  std::filesystem::create_directories(std::filesystem::path(directory).parent_path(), ignored);
  if (::mkdir(directory.c_str(), 0700) < 0 && errno != EEXIST) return errno_error(directory);
  return check_own_directory(directory);
}

Result<OwnedFd> take_lock(const std::string& directory) {
  const std::string path = directory + kCheckpointLock;
  OwnedFd lock(::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  if (!lock) return errno_error(path);
  for (auto left = kEndPatience; ::flock(lock.get(), LOCK_EX | LOCK_NB) < 0; left -= kNextLook) {
    if (errno != EWOULDBLOCK) return errno_error(path);
    if (left.count() <= 0) return still_running(directory);
    std::this_thread::sleep_for(kNextLook);
  }
  return lock;
}

local::Inode inode_of(int fd, const struct stat& status) {
  local::Inode inode;
  inode.set_device(status.st_dev);
  inode.set_number(status.st_ino);
  inode.set_terminal(::isatty(fd) != 0);
  return inode;
}

/// What note_if_finished has written.
std::optional<int> noted_exit_status(const OwnedFd& lock) {
  std::array<char, 32> text{};
  if (::pread(lock.get(), text.data(), text.size() - 1, 0) < 0 ||
      !std::string_view(text.data()).starts_with(kFinishedWith))
    return std::nullopt;
  return std::atoi(&text[kFinishedWith.size()]);
}

Error has_finished_error(const std::string& directory, int exit_status, Purpose purpose) {
  const std::string fact =
      directory + ": its job has " + std::string(kFinishedWith) + std::to_string(exit_status);
  if (purpose == Purpose::kStart)
    return refusal(fact + "; remove its checkpoints to start another");
  if (exit_status == 0) return refusal(fact);
  // It may have failed for a full disk, or have caught a signal.
  return refusal(fact + "; --force undoes its work since the last checkpoint");
}

}  // namespace

Result<std::chrono::milliseconds> parse_minutes(const std::string& text) {
  constexpr double kYear = 365 * 24 * 60;
  const double minutes = parse_number<double>(text, std::chars_format::fixed).value_or(-1);
  if (!(minutes >= 0 && minutes <= kYear))
    return invalid_input("-A: " + text + ": not a number of minutes, such as 30 or 0.5");
  return std::chrono::milliseconds(std::llround(std::ceil(minutes * 60'000)));
}

Result<Claim> claim_directory(JobRequest& job, Purpose purpose) {
  // A closed one would become the lock, or a socket, and be taken for a stream.
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    if (::fcntl(stream, F_GETFD) < 0 && ::open("/dev/null", O_RDWR) < 0)
      return errno_error("/dev/null");
  std::error_code error;
  const auto path = std::filesystem::weakly_canonical(
      std::filesystem::absolute(job.checkpoint_dir, error) / "", error);
  if (error) return Error{error.value(), job.checkpoint_dir};
  const std::string& directory = job.checkpoint_dir =
      path.has_filename() ? path : path.parent_path();
  Claim claim;
  DROVER_TRY(claim.setting, await_unused(job, kEndPatience));
  DROVER_CHECK(purpose == Purpose::kStart ? make_own_directory(directory)
                                          : check_own_directory(directory));
  const bool has_checkpoints = !checkpoint_numbers(directory).empty();
  if (purpose == Purpose::kRestart && !has_checkpoints)
    return refusal(directory + " has no checkpoint");
  DROVER_TRY(claim.lock, take_lock(directory));
  if (const auto exit_status = noted_exit_status(claim.lock)) {
    const bool is_forced = purpose == Purpose::kRestart && job.forces_restart;
    if (has_checkpoints && !is_forced) return has_finished_error(directory, *exit_status, purpose);
    if (!is_forced && ::ftruncate(claim.lock.get(), 0) < 0)
      return errno_error(directory + kCheckpointLock);
  }
  if (purpose == Purpose::kStart && has_checkpoints)
    return refusal(directory + " has checkpoints: restart their job with -R, or remove them");
  return claim;
}

Result<local::CheckpointSetting> await_unused(const JobRequest& job,
                                              std::chrono::milliseconds patience) {
  local::Request request;
  request.mutable_prepare_checkpoints()->set_directory(job.checkpoint_dir);
  for (;; patience -= kNextLook) {
    auto client = LocalClient::connect(job.run_dir);
    const auto reply = client ? client->ask_one(request) : client.error();
    if (reply && !reply->checkpoint_setting().in_use()) return reply->checkpoint_setting();
    const bool may_come = reply || (job.patient && (!client || client->lost()));
    if (!may_come || patience.count() <= 0)
      return reply ? still_running(job.checkpoint_dir) : reply.error();
    std::this_thread::sleep_for(kNextLook);
  }
}

void note_if_finished(const OwnedFd& lock, const JobEnd& end) {
  if (!end.has_finished()) return;
  const std::string text =
      std::string(kFinishedWith) + std::to_string(WEXITSTATUS(end.wait_status)) + "\n";
  if (::pwrite(lock.get(), text.data(), text.size(), 0) < 0 || ::fdatasync(lock.get()) < 0)
    say(errno_error("cannot record that the job has finished").message());
}

void stay_at_home(const JobRequest& job) {
  auto client = LocalClient::connect(job.run_dir);
  local::Request request;
  request.mutable_lock_job()->set_pid(::getpid());
  request.mutable_lock_job()->set_locked(true);
  if (!client || !client->ask_one(request)) return;  // it is part of no job
  request.mutable_migrate_job()->set_pid(::getpid());
  request.mutable_migrate_job()->set_target("home");
  // It may be on its way out.
  for (auto left = kEndPatience; left.count() > 0; left -= kNextLook) {
    const auto moved = client->ask_one(request);
    if (moved || moved.error().kind != ErrorKind::kTryAgain) return;
    std::this_thread::sleep_for(kNextLook);
  }
}

local::CheckpointPlan plan_of_checkpoints(const JobRequest& job) {
  local::CheckpointPlan plan;
  plan.set_directory(job.checkpoint_dir);
  const std::chrono::milliseconds usual =
      job.restored ? std::chrono::milliseconds(job.restored->interval_ms()) : kUsualInterval;
  plan.set_interval_ms(static_cast<std::uint64_t>(job.checkpoint_interval.value_or(usual).count()));
  struct stat status {};
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO})
    *plan.add_streams() = ::fstat(stream, &status) == 0 ? inode_of(stream, status) : local::Inode();
  const auto open = numbered_entries("/proc/self/fd");
  if (!open) return plan;
  for (const int fd : *open) {
    if (fd > STDERR_FILENO && ::fcntl(fd, F_GETFD) == 0 && ::fstat(fd, &status) == 0 &&
        (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode)))
      *plan.add_inherited() = inode_of(fd, status);
  }
  return plan;
}

Result<bool> prepare_command_directory(const std::string& directory, const std::string& command,
                                       bool may_go_on) {
  DROVER_CHECK(make_own_directory(directory));
  const std::string path = directory + "/command";
  if (checkpoint_numbers(directory).empty()) {
    const OwnedFd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
    if (!file) return errno_error(path);
    DROVER_CHECK(write_whole(file.get(), command, path));
    return false;
  }
  if (!may_go_on) return refusal(directory + " has checkpoints: use --resume, or remove them");
  std::ifstream file(path, std::ios::binary);
  if (std::string(std::istreambuf_iterator(file), {}) == command) return true;
  return refusal(directory + " has the checkpoints of another command");
}

void remove_command_directory(const std::string& directory) {
  std::error_code error;
  std::error_code ignored;
  for (std::filesystem::directory_iterator at(directory, error), end; !error && at != end;
       at.increment(error))
    if (!at->path().filename().string().starts_with(kUndonePrefix))
      std::filesystem::remove_all(at->path(), ignored);
  ::rmdir(directory.c_str());
}

}  // namespace drover::mosrun

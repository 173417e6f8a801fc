#include "migrate/checkpoint/rollback/server_clocks.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>

#include "migrate/checkpoint/changes/watched_directories.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/paths.h"

namespace drover::checkpoint {
namespace {

/// It can be added to any time without an overflow.
constexpr ClockLag kUnknownLag{0, INT64_MAX / 4};

TimeRange on_our_clock(const timespec& time, ClockLag lag) {
  return {in_ns(time) + lag.least_ns, latest_ns(time) + lag.most_ns};
}

}  // namespace

// The file is closed first, or NFS would keep it under another name.
std::optional<ClockLag> measure_clock_lag(const std::string& directory) {
  struct stat before {};
  if (::stat(directory.c_str(), &before) < 0) return std::nullopt;
  std::string path = child_path(directory, ".drover-clock-XXXXXX");
  const std::int64_t began_ns = now_ns(CLOCK_REALTIME);
  OwnedFd file(::mkostemp(path.data(), O_CLOEXEC));
  if (!file) return std::nullopt;
  struct stat made {};
  const bool is_dated = ::fstat(file.get(), &made) == 0;
  const std::int64_t ended_ns = now_ns(CLOCK_REALTIME);
  file.reset();
  ::unlink(path.c_str());
  const std::array<timespec, 2> times = {{{0, UTIME_OMIT}, before.st_mtim}};
  ::utimensat(AT_FDCWD, directory.c_str(), times.data(), 0);
  if (!is_dated) return std::nullopt;
  return ClockLag{began_ns - latest_ns(made.st_ctim), ended_ns - in_ns(made.st_ctim)};
}

ServerClocks::ServerClocks(const Manifest& manifest, std::string directory,
                           std::map<dev_t, ClockLag> known)
    : directory_(std::move(directory)), lags_(std::move(known)) {
  if (manifest.taken_file_ns() != 0)
    checkpoint_lag_ns_ = manifest.taken_ns() - manifest.taken_file_ns();
}

TimeRange ServerClocks::changed(const std::string& path, const struct stat& status) {
  const ClockLag its = lag(path, status);
  const auto before = ctimes_.find(path);
  return on_our_clock(before == ctimes_.end() ? status.st_ctim : before->second, its);
}

TimeRange ServerClocks::modified(const std::string& path, const struct stat& status) {
  return on_our_clock(status.st_mtim, lag(path, status));
}

ClockLag ServerClocks::lag(const std::string& path, const struct stat& status) {
  const dev_t device = status.st_dev;
  if (const auto known = lags_.find(device); known != lags_.end()) return known->second;
  if (!is_shared_directory(S_ISLNK(status.st_mode) ? parent_path(path) : path))
    return lags_[device] = {};
  std::optional<ClockLag> lag = measure_in(directory_, device);
  // The clock may have been set since the checkpoint, or this may be another node.
  if (lag && checkpoint_lag_ns_) lag->most_ns = std::max(lag->most_ns, *checkpoint_lag_ns_);
  if (!lag) lag = measure_from_top(S_ISDIR(status.st_mode) ? path : parent_path(path), device);
  return lag ? lags_[device] = *lag : kUnknownLag;
}

std::optional<ClockLag> ServerClocks::measure_in(const std::string& directory, dev_t device) {
  struct stat status {};
  if (!tried_.emplace(device, directory).second || ::stat(directory.c_str(), &status) < 0 ||
      status.st_dev != device)
    return std::nullopt;
  ctimes_[directory] = status.st_ctim;
  return measure_clock_lag(directory);
}

std::optional<ClockLag> ServerClocks::measure_from_top(const std::string& directory, dev_t device) {
  const auto above =
      directory == "/" ? std::nullopt : measure_from_top(parent_path(directory), device);
  return above ? above : measure_in(directory, device);
}

}  // namespace drover::checkpoint

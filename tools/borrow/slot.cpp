#include "tools/borrow/slot.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <vector>

#include "common/local/socket.h"
#include "migrate/contentd/content_cache.h"

namespace drover::borrow {
namespace {

void remove_all_but(const std::string& directory, const std::vector<std::string>& kept) {
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(directory, ignored))
    if (!std::ranges::contains(kept, entry.path().filename().string()))
      std::filesystem::remove_all(entry.path(), ignored);
}

/// A job-parent that is killed leaves its own.
void remove_dead_sockets(const std::string& directory) {
  std::error_code ignored;
  for (const auto& entry : std::filesystem::directory_iterator(directory, ignored))
    if (const auto served =
            entry.is_socket(ignored) ? LocalSocket::connect_at_once(entry.path()) : refusal("");
        !served && served.error().code == ECONNREFUSED)
      std::filesystem::remove(entry.path(), ignored);
}

Status make_own_directory(const std::string& path) {
  if (::mkdir(path.c_str(), S_IRWXU) < 0 && errno != EEXIST) return errno_error(path);
  return {};
}

}  // namespace

Status make_personal_directory() {
  const std::string path = personal_directory();
  if (!path.starts_with('/'))
    return invalid_input(std::string(kDirectoryVariable) + ": not an absolute path");
  DROVER_CHECK(make_own_directory(path));
  if (is_personal_directory_safe()) return {};
  return refusal(path + " is another user's, or open to others: set " + kDirectoryVariable +
                 " to a new directory on a local disk");
}

Status replace_file(const std::string& path, std::string_view text) {
  const std::string temporary = path + "~";
  const OwnedFd file(
      ::open(temporary.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, S_IRUSR | S_IWUSR));
  errno = ENOSPC;  // a short write sets none
  if (!file || ::write(file.get(), text.data(), text.size()) != std::ssize(text) ||
      ::rename(temporary.c_str(), path.c_str()) < 0)
    return errno_error(path);
  return {};
}

// The lock also keeps systemd-tmpfiles from removing old files below it (tmpfiles.d(5), "Age").
Result<ClaimedSlot> ClaimedSlot::claim() {
  DROVER_CHECK(make_personal_directory());
  for (unsigned number = 0;; ++number) {
    PersonalSlot free = PersonalSlot::numbered(number);
    DROVER_CHECK(make_own_directory(free.directory));
    OwnedFd lock(::open(free.directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (::flock(lock.get(), LOCK_EX | LOCK_NB) < 0) {
      if (errno == EWOULDBLOCK) continue;
      return errno_error(free.directory);
    }
    ClaimedSlot slot(std::move(free), std::move(lock));
    slot.clean();
    for (const std::string& path : {slot.run_dir(), slot.routes_dir(), slot.state_dir()})
      DROVER_CHECK(make_own_directory(path));
    return slot;
  }
}

ClaimedSlot::~ClaimedSlot() {
  if (lock_) clean();
}

void ClaimedSlot::clean() const {
  remove_dead_sockets(personal_directory());
  remove_all_but(directory, {"state", "cache"});
  remove_all_but(state_dir(), {"programs", "speed", "task-uses", "lookups"});
  remove_all_but(cache_dir(), {kPublicScope});
}

}  // namespace drover::borrow

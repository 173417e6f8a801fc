#include "migrate/checkpoint/restore/restart_note.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "common/foreign_words.h"
#include "common/owned_fd.h"

namespace drover::checkpoint {
namespace {

bool stderr_is_job_file(const Manifest& manifest) {
  struct stat ours {};
  if (::fstat(STDERR_FILENO, &ours) < 0 || !S_ISREG(ours.st_mode)) return false;
  return std::ranges::any_of(manifest.files(), [&](const JobFile& file) {
    struct stat its {};
    return !file.closed() && !file.outside() && ::stat(file.path().c_str(), &its) == 0 &&
           its.st_dev == ours.st_dev && its.st_ino == ours.st_ino;
  });
}

}  // namespace

void write_restart_note(const restart::Order& order, const Manifest& manifest,
                        const std::string& words) {
  constexpr std::size_t kLongestNote = 8192;
  const bool may_be_data =
      order.lost_on().empty() ? stderr_is_job_file(manifest) : ::isatty(STDERR_FILENO) == 0;
  const OwnedFd to(may_be_data
                       ? ::open((order.directory() + "/checkpoint.restarts").c_str(),
                                O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_CLOEXEC, 0600)
                       : ::fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0));
  if (to) ::dprintf(to.get(), "mosrun: %s\n", plain_words(words, kLongestNote).c_str());
}

}  // namespace drover::checkpoint

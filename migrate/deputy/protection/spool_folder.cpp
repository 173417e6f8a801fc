#include "migrate/deputy/protection/spool_folder.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <memory>

#include "common/keepalive.h"
#include "common/text.h"

namespace drover {

SpoolFolder::SpoolFolder(const std::string& path)
    : folder_(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)) {}

std::vector<SpoolFolder::Entry> SpoolFolder::list() const {
  std::vector<Entry> entries;
  const int again = openat(folder_.get(), ".", O_RDONLY | O_CLOEXEC);
  const std::unique_ptr<DIR, int (*)(DIR*)> names(again < 0 ? nullptr : fdopendir(again), closedir);
  if (!names) return entries;
  while (const dirent* const found = readdir(names.get())) {
    keep_alive();
    Entry entry{found->d_name};
    if (fstatat(folder_.get(), found->d_name, &entry.status, AT_SYMLINK_NOFOLLOW) != 0 ||
        !S_ISREG(entry.status.st_mode))
      continue;
    const std::vector<std::string> fields = split_fields(entry.name, ".");
    entry.user = parse_number<uid_t>(fields[0]).value_or(0);
    if (fields.size() > 2) entry.pid = parse_number<pid_t>(fields[1]).value_or(0);
    entries.push_back(std::move(entry));
  }
  return entries;
}

OwnedFd SpoolFolder::open(const Entry& entry) const {
  return OwnedFd(
      openat(folder_.get(), entry.name.c_str(), O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
}

void SpoolFolder::remove(const Entry& entry) const {
  unlinkat(folder_.get(), entry.name.c_str(), 0);
}

}  // namespace drover

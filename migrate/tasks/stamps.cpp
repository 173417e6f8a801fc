#include "migrate/tasks/stamps.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <array>

namespace drover::tasks {
namespace {

std::uint64_t stamp_of(auto... values) {
  const std::array words{static_cast<std::uint64_t>(values)...};
  return XXH3_64bits(words.data(), sizeof words);
}

}  // namespace

std::uint64_t checksum(std::string_view bytes) { return XXH3_64bits(bytes.data(), bytes.size()); }

std::uint64_t identity_stamp(const struct stat& status) {
  return stamp_of(status.st_dev, status.st_ino, status.st_mode, status.st_uid, status.st_gid,
                  status.st_rdev);
}

std::uint64_t content_stamp(const struct stat& status) {
  return stamp_of(status.st_size, status.st_mtim.tv_sec, status.st_mtim.tv_nsec);
}

std::uint64_t status_stamp(const struct stat& status, std::string_view target) {
  return stamp_of(identity_stamp(status), status.st_nlink, status.st_size, status.st_mtim.tv_sec,
                  status.st_mtim.tv_nsec, status.st_ctim.tv_sec, status.st_ctim.tv_nsec,
                  checksum(target));
}

std::uint64_t listing_stamp(std::string_view name, std::uint32_t type) {
  return stamp_of(checksum(name), type);
}

bool holds_for(const wire::Fact& fact, const struct stat* status, std::string_view target,
               uid_t user) {
  switch (fact.kind()) {
    case wire::Fact::CONTENT:
      return status == nullptr || status->st_ino != fact.number() ||
             content_stamp(*status) == fact.value();
    case wire::Fact::REPLACEABLE:
      return status == nullptr ||
             (S_ISREG(status->st_mode) && status->st_uid == user && status->st_nlink == 1 &&
              (fact.value() == 0 || fact.value() == status->st_mode));
    case wire::Fact::IDENTITY:
      return fact.value() == (status != nullptr ? identity_stamp(*status) : 0);
    default:
      return fact.value() == (status != nullptr ? status_stamp(*status, target) : 0);
  }
}

}  // namespace drover::tasks

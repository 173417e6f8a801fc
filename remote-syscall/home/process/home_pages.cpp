#include "remote-syscall/home/process/home_pages.h"

#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <sys/syscall.h>

#include <utility>

#include "common/process/injection/memory_calls.h"
#include "remote-syscall/table/home_pages.h"

namespace drover {
namespace {

// Memory without a name may be the process's alone. That moves with it once it has come home, which
// is much faster than to leave it there.
bool is_named_on_tmpfs(const HomeFile& file, struct stat& status) {
  struct statfs system {};
  return file && !file.is_remote() && file.read_status(status) && status.st_nlink > 0 &&
         fstatfs(file.get(), &system) == 0 && system.f_type == TMPFS_MAGIC;
}

}  // namespace

Result<std::optional<std::int64_t>> HomePages::map(const HollowThread& thread,
                                                   const MappingCall& call, HomeFiles& files,
                                                   const FileHolder& holder) {
  using Outcome = std::optional<std::int64_t>;
  const HomeFile file = files.duplicate_of_readable(call.fd);
  struct stat status {};
  if (!is_named_on_tmpfs(file, status) || !holder.allows_stores_to(status)) return Outcome();
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  Outcome outcome;
  std::int64_t mapped = -EEXIST;
  for (std::uint32_t tries = 0; tries < kHomePages && mapped == -EEXIST; ++tries) {
    const std::uint32_t number = std::exchange(next_, (next_ + 1) % kHomePages);
    const ForeignRange page = home_page(number);
    DROVER_TRY(mapped, injection.raw(SYS_mmap, {page.start.value(), call.length, call.protection,
                                                MAP_SHARED | MAP_FIXED_NOREPLACE,
                                                static_cast<std::uint64_t>(call.fd), call.offset}));
    if (mapped < 0) continue;
    // Another thread may have put another file in the descriptor's place.
    if (files.is_still(call.fd, file.fd()))
      outcome = number | kMappedAtHome;
    else
      DROVER_CHECK(injection.call(call_to_unmap(page)));
  }
  DROVER_CHECK(injection.end());
  return outcome;
}

}  // namespace drover

#include "common/process/memory/foreign_memory.h"

#include <fcntl.h>
#include <sys/uio.h>

#include <algorithm>

#include "common/process/user_thread.h"

namespace drover {
namespace {

std::string describe(const char* verb, ForeignAddress a, std::size_t n) {
  char text[96];
  std::snprintf(text, sizeof text, "%s %zu bytes at %#llx of the process", verb, n,
                static_cast<unsigned long long>(a.value()));
  return text;
}

ssize_t bad_address() {
  errno = EFAULT;
  return -1;
}

/// A page may have to come from a file server that knows only the process's user.
template <class Transfer>
ssize_t as_anybody_or_user(const Transfer& transfer) {
  const ssize_t n = transfer();
  return n < 0 && errno == EIO ? user_thread::call(true, transfer) : n;
}

}  // namespace

Result<ForeignMemory> ForeignMemory::of(pid_t pid) {
  const std::string path = "/proc/" + std::to_string(pid) + "/mem";
  OwnedFd mem(open(path.c_str(), O_RDWR | O_CLOEXEC));
  if (!mem) return errno_error("open " + path);
  return ForeignMemory(pid, std::move(mem));
}

Result<std::size_t> ForeignMemory::read_some(ForeignAddress from, std::span<std::byte> into) const {
  std::size_t done = 0;
  while (done < into.size()) {
    const ForeignAddress at = from + done;
    ssize_t n = read_directly(at, into.subspan(done));
    if (n < 0 && errno != EFAULT && errno != EPERM) {
      return errno_error(describe("read", from, into.size()));
    }
    if (n <= 0 && mem_) {
      n = as_anybody_or_user([&] {
        return pread(mem_.get(), into.data() + done, size_through_file(at, into.size() - done),
                     static_cast<off_t>(at.value()));
      });
    }
    if (n <= 0) break;
    done += static_cast<std::size_t>(n);
  }
  return done;
}

Status ForeignMemory::read(ForeignAddress from, std::span<std::byte> into) const {
  DROVER_TRY(const std::size_t n, read_some(from, into));
  if (n != into.size()) return Error{EFAULT, describe("read", from, into.size())};
  return {};
}

Status ForeignMemory::read_unpinned(ForeignAddress from, std::span<std::byte> into) const {
  while (!into.empty()) {
    const ssize_t n = as_anybody_or_user([&] {
      return pread(mem_.get(), into.data(), into.size(), static_cast<off_t>(from.value()));
    });
    if (n <= 0) return errno_error(describe("read", from, into.size()));
    from = from + static_cast<std::uint64_t>(n);
    into = into.subspan(static_cast<std::size_t>(n));
  }
  return {};
}

std::size_t ForeignMemory::read_as_process(ForeignAddress from, std::span<std::byte> into) const {
  const ssize_t n = read_directly(from, into);
  return n > 0 ? static_cast<std::size_t>(n) : 0;
}

bool ForeignMemory::write_as_process(ForeignAddress to, ByteView data) const {
  return write_directly(to, data) == static_cast<ssize_t>(data.size());
}

Status ForeignMemory::write(ForeignAddress to, ByteView data) const {
  std::size_t done = 0;
  while (done < data.size()) {
    const ForeignAddress at = to + done;
    ssize_t n = write_directly(at, data.subspan(done));
    if (n <= 0 && mem_) {
      n = as_anybody_or_user([&] {
        return pwrite(mem_.get(), data.data() + done, size_through_file(at, data.size() - done),
                      static_cast<off_t>(at.value()));
      });
    }
    if (n <= 0) return errno_error(describe("write", to, data.size()));
    done += static_cast<std::size_t>(n);
  }
  return {};
}

// Nothing can be read of an address space without users; an address that nothing is mapped at gives
// EIO instead (mem_rw in fs/proc/base.c).
bool ForeignMemory::replaced() const {
  std::byte byte{};
  return mem_ && pread(mem_.get(), &byte, sizeof byte, kPageSize) == 0;
}

bool ForeignMemory::may_fault_to_us(ForeignAddress at, std::size_t size) const {
  return unwatched_ && !(unwatched_->contains(at) && size <= unwatched_->end - at);
}

/// A page, if the quicker way may do for the next: pages without permission stand between others.
std::size_t ForeignMemory::size_through_file(ForeignAddress at, std::size_t size) const {
  return may_fault_to_us(at, size) ? size : std::min(size, kPageSize - at.value() % kPageSize);
}

ssize_t ForeignMemory::read_directly(ForeignAddress from, std::span<std::byte> into) const {
  if (may_fault_to_us(from, into.size())) return bad_address();
  const iovec local{into.data(), into.size()};
  const iovec remote{reinterpret_cast<void*>(from.value()), into.size()};
  return process_vm_readv(pid_, &local, 1, &remote, 1, 0);
}

ssize_t ForeignMemory::write_directly(ForeignAddress to, ByteView data) const {
  if (may_fault_to_us(to, data.size())) return bad_address();
  const iovec local{const_cast<std::byte*>(data.data()), data.size()};
  const iovec remote{reinterpret_cast<void*>(to.value()), data.size()};
  return process_vm_writev(pid_, &local, 1, &remote, 1, 0);
}

}  // namespace drover

#include "migrate/memory_claim.h"

#include <fcntl.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include <algorithm>

namespace drover {
namespace {

/// Left free in each domain, for page tables, the deputy's buffers and what else runs there.
constexpr std::uint64_t kTotalPerMargin = 64;
constexpr std::uint64_t kLeastMarginBytes = 8 << 20;
constexpr std::uint64_t kMostMarginBytes = 256 << 20;
/// What has been filled since a renewal counts twice, so steps are small where memory is scarce.
constexpr std::uint64_t kSparePerStep = 64;
constexpr std::uint64_t kLeastStepBytes = 1 << 20;
constexpr std::uint64_t kMostStepBytes = 32 << 20;

/// Room for 8192 records. The byte behind them is locked by the one who is deciding.
constexpr off_t kEndOfClaims = 1 << 20;
/// One that is stuck there holds up no other: a wrong decision is found at the next renewal.
constexpr int kTriesForTurn = 500;
constexpr useconds_t kBetweenTriesUs = 200;

bool set_byte_lock(const OwnedFd& file, off_t offset, short type) {
  struct flock lock {
    type, SEEK_SET, offset, 1, 0
  };
  return ::fcntl(file.get(), F_OFD_SETLK, &lock) == 0;
}

bool is_locked_by_another(const OwnedFd& file, off_t offset) {
  struct flock lock {
    F_WRLCK, SEEK_SET, offset, 1, 0
  };
  return ::fcntl(file.get(), F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

std::uint64_t free_swap_bytes() {
  struct sysinfo info {};
  return ::sysinfo(&info) == 0 ? std::uint64_t{info.freeswap} * info.mem_unit : 0;
}

Error too_little_in(const MemoryDomain& domain, std::uint64_t available, std::uint64_t needed) {
  return node_refusal((domain.group.empty() ? "home" : "its control group at home") +
                      (" has too little memory: " + std::to_string(available >> 20)) +
                      " MB available, " + std::to_string((needed >> 20) + 1) + " MB needed");
}

}  // namespace

MemoryClaim::MemoryClaim(const std::string& file, pid_t pid)
    : file_(::open(file.c_str(), O_RDWR | O_CLOEXEC | O_NOFOLLOW)), pid_(pid) {
  if (auto groups = cgroups_of(pid)) groups_ = *std::move(groups);
}

Result<std::uint64_t> MemoryClaim::renew(std::uint64_t size) {
  for (int i = 0;
       i < kTriesForTurn && !set_byte_lock(file_, kEndOfClaims, F_WRLCK) && errno == EAGAIN; ++i)
    ::usleep(kBetweenTriesUs);
  Record own;
  auto step = decide(size, own);
  publish(own);
  set_byte_lock(file_, kEndOfClaims, F_UNLCK);
  if (step) granted_size_ = size;
  return step;
}

Result<std::uint64_t> MemoryClaim::decide(std::uint64_t size, Record& own) const {
  // In this order, what arrives in between counts twice rather than not at all.
  const std::vector<Record> others = read_others();
  const auto domains = read_memory_domains(groups_, read_machine_memory(), free_swap_bytes());
  const std::uint64_t held = anonymous_memory_of(pid_);
  const std::uint64_t lacking = std::max(size - std::min(size, held), kLeastStepBytes);
  std::uint64_t spare = UINT64_MAX;
  for (const MemoryDomain& domain : domains) {
    if (is_from_guest_ && domain.group.empty()) {
      if (domain.available < kLeastMarginBytes / 2)
        return too_little_in(domain, domain.available, kLeastMarginBytes / 2);
      spare = std::min(spare, domain.available);
      continue;
    }
    std::uint64_t taken =
        std::clamp(domain.total / kTotalPerMargin, kLeastMarginBytes, kMostMarginBytes);
    if (granted_size_ == size) taken /= 2;  // a move is not given up for a trifle
    for (const Record& other : others)
      if (std::ranges::count(other.domains, domain.id) > 0) taken += other.bytes;
    const std::uint64_t free = domain.available - std::min(domain.available, taken);
    if (free < lacking) return too_little_in(domain, held + free, held + lacking);
    spare = std::min(spare, free - lacking);
  }
  const std::uint64_t step = std::clamp(spare / kSparePerStep, kLeastStepBytes, kMostStepBytes);
  own.bytes = std::max(lacking, step);
  for (std::size_t i = 0; i < std::min(domains.size(), own.domains.size()); ++i)
    own.domains.at(i) = domains[i].id;
  return step;
}

std::vector<MemoryClaim::Record> MemoryClaim::read_others() const {
  const off_t size = std::clamp<off_t>(::lseek(file_.get(), 0, SEEK_END), 0, kEndOfClaims);
  std::vector<Record> all(static_cast<std::size_t>(size) / sizeof(Record));
  std::vector<Record> others;
  if (::pread(file_.get(), all.data(), all.size() * sizeof(Record), 0) < 0) return others;
  for (std::size_t i = 0; i < all.size(); ++i)
    if (all[i].bytes > 0 && is_locked_by_another(file_, static_cast<off_t>(i * sizeof(Record))))
      others.push_back(all[i]);
  return others;
}

void MemoryClaim::publish(const Record& own) {
  for (off_t at = 0; file_ && !offset_ && at < kEndOfClaims; at += sizeof(Record))
    if (set_byte_lock(file_, at, F_WRLCK)) offset_ = at;
  // Its last holder's record must not count as ours.
  if (offset_ && ::pwrite(file_.get(), &own, sizeof own, *offset_) < 0) file_ = OwnedFd();
}

}  // namespace drover

// A perf event of one CPU, and the memory to which the kernel writes its records
// (perf_event_open(2), "MMAP layout").
#pragma once

#include <linux/perf_event.h>

#include <algorithm>
#include <cstring>
#include <functional>
#include <memory>
#include <span>

#include "common/owned_fd.h"
#include "common/result.h"

namespace drover {

class PerfRing {
 public:
  enum class Use : std::uint8_t {
    kRead,  ///< records stay until they are read
    kWake,  ///< they are overwritten unread
  };
  /// More than any record has that is asked for.
  static constexpr std::size_t kLongestRecord = 128;

  /// `pid` and `cpu` as for perf_event_open(2). `pages`: a power of two.
  static Result<PerfRing> open(perf_event_attr attributes, pid_t pid, int cpu, std::size_t pages,
                               Use use);

  int fd() const { return fd_.get(); }
  /// Gives each record, with its header, and sets `lost` if some may be missing. False if it was
  /// empty.
  bool read(const std::function<void(std::span<const char>)>& take, bool& lost);

 private:
  struct Unmap {
    std::size_t bytes;
    void operator()(perf_event_mmap_page* page) const;
  };
  using Mapping = std::unique_ptr<perf_event_mmap_page, Unmap>;

  PerfRing(OwnedFd fd, Mapping control) : fd_(std::move(fd)), control_(std::move(control)) {}
  void copy_out(std::uint64_t position, std::span<char> out) const;

  OwnedFd fd_;
  Mapping control_;
};

template <class T>
T perf_field(std::span<const char> record, std::size_t offset = 0) {
  T value{};
  std::memcpy(&value, record.data() + offset, std::min(sizeof value, record.size() - offset));
  return value;
}

}  // namespace drover

// The blocks of a changed file that have never been written. Programs that copy files find them by
// comparing its size with its blocks (stat(2)).
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

namespace drover::tasks {

class Holes {
 public:
  static constexpr std::uint64_t kBlockBytes = 4096;

  /// What is added is a hole.
  void resize(std::uint64_t old_size, std::uint64_t size) {
    const std::uint64_t blocks = blocks_of(size);
    if (is_hole_.empty()) first_ = blocks_of(old_size);
    first_ = std::min(first_, blocks);
    for (; first_ + is_hole_.size() > blocks; is_hole_.pop_back())
      count_ -= is_hole_.back() ? 1 : 0;
    count_ += blocks - first_ - is_hole_.size();
    is_hole_.resize(blocks - first_, true);
  }
  /// Within the size.
  void fill(std::uint64_t from, std::uint64_t to) {
    for (auto block = std::max(from / kBlockBytes, first_); block < blocks_of(to); ++block) {
      count_ -= is_hole_[block - first_] ? 1 : 0;
      is_hole_[block - first_] = false;
    }
  }
  std::uint64_t allocated_bytes() const {
    return (first_ + is_hole_.size() - count_) * kBlockBytes;
  }

 private:
  static std::uint64_t blocks_of(std::uint64_t bytes) {
    return (bytes + kBlockBytes - 1) / kBlockBytes;
  }

  std::uint64_t first_ = 0, count_ = 0;
  std::vector<bool> is_hole_;  // from block `first_` on
};

}  // namespace drover::tasks

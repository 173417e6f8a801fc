// A set of pages of another process.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <vector>

#include "common/foreign_address.h"

namespace drover {

/// Kept as ranges: an operation on a range costs the logarithm of their number.
class PageSet {
 public:
  PageSet() = default;
  explicit PageSet(std::span<const ForeignRange> ranges);
  explicit PageSet(ForeignRange range) { add(range); }

  void add(ForeignRange range);
  void add(const PageSet& other);
  void remove(ForeignRange range);
  void remove(const PageSet& other);

  friend PageSet operator-(const PageSet& from, const PageSet& other);

  bool contains(ForeignRange range) const;
  bool overlaps(ForeignRange range) const;
  /// Its parts in `range`, and the parts of `range` that it lacks; in order.
  std::vector<ForeignRange> within(ForeignRange range) const;
  std::vector<ForeignRange> gaps(ForeignRange range) const;
  /// In order; no two touch.
  std::vector<ForeignRange> ranges() const;
  /// The lowest of them. The set is not empty.
  ForeignRange front() const { return {ends_.begin()->first, ends_.begin()->second}; }

  bool empty() const { return ends_.empty(); }
  std::uint64_t bytes() const { return bytes_; }

 private:
  using Ends = std::map<ForeignAddress, ForeignAddress>;
  Ends::const_iterator first_ending_above(ForeignAddress address) const;

  Ends ends_;  // by start
  std::uint64_t bytes_ = 0;
};

}  // namespace drover

// In which order a program has made its lookups, in this run and in earlier ones of the same user.
// Only ever a guess at what it asks next: no answer is remembered.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <unordered_map>
#include <vector>

#include "common/owned_fd.h"
#include "common/result.h"
#include "common/wire.h"
#include "remote-syscall/ahead/lookup.h"

namespace drover {

/// The lookups of one run, from its beginning as far as there is room.
class LookupOrder {
 public:
  static constexpr std::size_t kMostLookups = 8192;
  static constexpr std::size_t kMostLength = 32768;

  LookupOrder() = default;
  // A copy would point into the original.
  LookupOrder(LookupOrder&&) = default;
  LookupOrder& operator=(LookupOrder&&) = default;

  void append(const Lookup& lookup);
  /// Appends the stretches of `other` that have lookups which this lacks.
  void append_missing(const LookupOrder& other);
  /// Whether one has at least half of the other's lookups.
  bool resembles(const LookupOrder& other) const;
  std::size_t size() const { return sequence_.size(); }
  const Lookup& at(std::size_t position) const { return *lookups_[sequence_[position]]; }
  /// Where it comes next from a position on, or else first.
  std::optional<std::size_t> find(const Lookup& lookup, std::size_t from) const;

  /// As much of the beginning as fits into `most_bytes`.
  Bytes encode(std::size_t most_bytes) const;
  static Result<LookupOrder> decode(ByteView data);

 private:
  std::unordered_map<Lookup, std::uint16_t, Lookup::Hash> numbers_;
  std::vector<const Lookup*> lookups_;  // by number; they are in `numbers_`
  std::vector<std::uint16_t> sequence_;
};

/// The orders of recent runs, in a memory file that all deputies of a node have and use without a
/// lock. Its size is fixed: a new order is merged with one that it resembles, or else takes the
/// place of the oldest. So the compilers of one directory do not displace those of all others.
class OrderTable {
 public:
  /// The descriptor as which a deputy inherits the table.
  static constexpr int kDescriptor = 6;

  static Result<OwnedFd> make();
  /// Between a table and a file. Deputies never use that: its disk could hold them up.
  static Status copy(const OwnedFd& from, const OwnedFd& to);

  /// Knows nothing, and remembers nothing.
  OrderTable() = default;
  /// Likewise if `table` is not one.
  explicit OrderTable(OwnedFd table);

  /// Those of a program, the newest first.
  std::vector<LookupOrder> load(std::uint64_t program) const;
  void save(std::uint64_t program, const LookupOrder& order);

 private:
  OwnedFd table_;
};

class LookupHistory {
 public:
  /// Where in which order a lookup was found.
  struct Place {
    std::size_t order = 0;
    std::size_t position = 0;
  };
  /// Is shown the lookups that may follow, until it says that it has enough.
  using Taker = std::function<bool(const Lookup&, Place)>;

  /// `program` stands for a user and an executable.
  LookupHistory(OrderTable table, std::uint64_t program);
  LookupHistory(const LookupHistory&) = delete;
  LookupHistory& operator=(const LookupHistory&) = delete;
  /// Saves what it has learned.
  ~LookupHistory();

  /// The program makes a lookup for which it had no answer. False: nobody has seen that one before.
  bool predict(const Lookup& lookup, const Taker& take);
  /// It has made a lookup; `predicted`: where that was found, if it was.
  void note(const Lookup& lookup, std::optional<Place> predicted = {});
  /// Saves this run's order if much of it is new, and takes up what runs beside it have saved.
  void save_if_grown();

 private:
  std::optional<Place> find(const Lookup& lookup) const;

  OrderTable table_;
  std::uint64_t program_;
  std::vector<LookupOrder> orders_;  // the last one is this run's
  Place followed_;
  std::size_t unforeseen_ = 0;
  std::size_t unforeseen_saved_ = 0;
  std::size_t length_saved_ = 0;
};

}  // namespace drover

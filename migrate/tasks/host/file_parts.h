// What a node has of the content of one of home's files, in one state of it. Any thread may use it.
#pragma once

#include <map>
#include <set>

#include "migrate/tasks/host/part_supply.h"

namespace drover::tasks {

class FileParts {
 public:
  /// What one task has been given of it.
  struct Use {
    std::set<std::uint32_t> parts;
    std::map<std::uint64_t, std::uint64_t> unsettled_parts;  ///< their checksums
    std::uint64_t fetched_bytes = 0;
  };
  /// Is told of each part that begins to take up memory.
  using Count = std::function<void(std::size_t bytes)>;

  /// The first three outlive it.
  FileParts(PartSupply& supply, const std::string& path, const struct stat& status, Count count)
      : supply_(supply), path_(path), status_(status), count_(std::move(count)) {}

  /// Less at the end of the file. ESTALE if that has changed.
  Result<std::string> read(std::uint64_t offset, std::uint64_t size, Use& use);
  /// All of the content as a sealed memory file, once it is in demand; else null.
  Result<const OwnedFd*> whole(Use& use);
  /// Has a part come, without waiting for the network.
  void prefetch(std::uint64_t part);

 private:
  struct Part {
    std::future<PartSupply::Delivery> coming;  // not valid once it is here
    std::optional<std::uint64_t> checksum;     // if it is unsettled
    std::uint64_t uncounted_bytes = 0;         // that have crossed the link, until a task uses it
    std::optional<Error> error;
  };

  Status need(std::uint64_t part, std::uint64_t parts_ahead, Use& use);
  std::uint64_t run_before(std::uint64_t part) const;
  Part& advance(std::uint64_t part, bool is_needed);
  void take(std::uint64_t number, Part& part, bool is_needed);
  Status store(std::uint64_t number, Part& part, const PartSupply::Delivery& delivery);

  PartSupply& supply_;
  const std::string& path_;
  const struct stat& status_;
  const Count count_;
  std::mutex mutex_;  // for the rest
  OwnedFd content_, sealed_;
  std::map<std::uint64_t, Part> parts_;
  std::set<std::uint64_t> used_;  // by any task
  unsigned users_ = 0;
};

}  // namespace drover::tasks

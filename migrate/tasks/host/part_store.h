// The parts of files that are on this node, by their SHA-256: in its cache, for one user of one
// home, or in its own system. Any thread may use it.
#pragma once

#include <atomic>
#include <mutex>

#include "migrate/contentd/content_store.h"
#include "migrate/tasks/host/work_queue.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

/// A part as home has named it.
struct KeyedPart {
  ContentKey key{};
  std::string path;
  std::uint64_t file_size = 0, offset = 0, size = 0;
};

class PartStore {
 public:
  /// `store` outlives it, and may be null.
  explicit PartStore(ContentStore* store) : store_(store) {}

  std::optional<std::string> find(const KeyedPart& part);
  /// Nodes that borrow from this one wait for the part from now on, until it is kept.
  void announce(const ContentKey& key);
  /// Does not wait. Without a key it computes one.
  void keep(const std::optional<ContentKey>& key, std::string data);

 private:
  static constexpr std::size_t kMostUnkeptBytes = 64 << 20;

  void put(const ContentKey& key, const std::string& data);

  std::mutex mutex_;  // for the store
  ContentStore* store_;
  std::atomic<bool> is_full_ = false;
  WorkQueue keeper_{kMostUnkeptBytes};
};

}  // namespace drover::tasks

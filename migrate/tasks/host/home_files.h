// What a node has heard about the files of one user's home. Any of it may be stale: home says what
// to forget, but only the check before a commit counts. Any thread may use it.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include "migrate/contentd/content_store.h"
#include "migrate/tasks/task.h"

namespace drover::tasks {

class HomeFiles;

/// One name, as it was at one time, and what has been fetched of its content.
class HomeFile {
 public:
  HomeFile(HomeFiles& files, std::string path) : files_(files), path_(std::move(path)) {}

  const std::string& path() const { return path_; }
  const wire::Answer& name() const { return name_; }
  const struct stat& status() const { return status_; }
  std::uint64_t stamp() const;

  /// What one task has been given of the content.
  struct Use {
    std::map<std::uint64_t, std::uint64_t> unsettled_parts;  ///< their checksums
    std::uint64_t fetched_bytes = 0;
  };
  /// Less at the end of the file. ESTALE if that has changed.
  Result<std::string> read(std::uint64_t offset, std::uint64_t size, Use& use);
  /// All of the content as a sealed memory file, once it is in demand; else null.
  const OwnedFd* whole(Use& use);

  /// Of a directory. A settled one is kept.
  Result<std::shared_ptr<const wire::Answer>> list();
  /// The content of a file of /proc or /sys.
  Result<std::string> read_kernel_file();
  /// A struct statfs.
  Result<std::string> file_system();

 private:
  friend class HomeFiles;
  Status look_up();
  Result<wire::Answer> ask(wire::Question::Kind kind, std::uint64_t part = 0);
  Status need_part(std::uint64_t part, Use& use);
  Result<wire::Answer> fetch_part(std::uint64_t part, Use& use);

  HomeFiles& files_;
  const std::string path_;
  std::mutex mutex_;
  std::atomic<bool> is_known_ = false;
  wire::Answer name_;
  struct stat status_ {};
  OwnedFd content_, sealed_;
  std::map<std::uint64_t, std::optional<std::uint64_t>> parts_;  // a checksum if it is unsettled
  unsigned users_ = 0;
  std::shared_ptr<const wire::Answer> listing_;
  std::optional<std::string> constant_;  // of the kernel: content, or struct statfs of a directory
};

class HomeFiles {
 public:
  /// Beyond any of these all is forgotten.
  static constexpr std::size_t kMostNames = 200'000;
  static constexpr std::size_t kMostContents = 8000;
  static constexpr std::size_t kMostContentBytes = 768 << 20;
  /// Of answers that have come unasked and are not used yet. Beyond, those are forgotten.
  static constexpr std::size_t kMostForeseenBytes = 64 << 20;

  using Ask = std::function<Result<wire::Answer>(const wire::Question&)>;
  /// `store`: for contents that outlast this program, or null.
  HomeFiles(Ask ask, ContentStore* store) : ask_(std::move(ask)), store_(store) {}

  /// Also of a name that is missing.
  Result<std::shared_ptr<HomeFile>> find(const std::string& path);
  /// Keeps the answer for when it is asked. Waits for no question.
  void learn(wire::Foreseen foreseen);
  /// A path that ends with a slash stands for all below it.
  void forget(const wire::Stale& stale);
  std::uint64_t content_bytes() const { return content_bytes_; }

 private:
  friend class HomeFile;
  Result<wire::Answer> ask(const wire::Question& question);
  std::optional<std::string> load(const ContentKey& key);
  void keep(const ContentKey& key, const std::string& data);
  void clear();

  Ask ask_;
  std::mutex mutex_;
  std::map<std::string, std::shared_ptr<HomeFile>> names_;
  std::map<std::string, wire::Answer> foreseen_;  // by key_of
  std::size_t foreseen_bytes_ = 0;                // since it was last empty
  std::atomic<std::uint64_t> contents_ = 0, content_bytes_ = 0;
  std::mutex store_mutex_;
  ContentStore* store_;
  bool is_store_full_ = false;
};

}  // namespace drover::tasks

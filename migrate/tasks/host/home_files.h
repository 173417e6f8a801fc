// What a node has heard about the files of one user's home. Any of it may be stale: home says what
// to forget, but only the check before a commit counts. Any thread may use it.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <mutex>

#include "migrate/tasks/host/file_parts.h"

namespace drover::tasks {

class HomeFiles;

/// One name, as it was at one time, and what has been fetched of its content.
class HomeFile {
 public:
  HomeFile(HomeFiles& files, std::string path);

  const std::string& path() const { return path_; }
  const wire::Answer& name() const { return name_; }
  const struct stat& status() const { return status_; }
  std::uint64_t stamp() const;

  /// These are as in FileParts.
  using Use = FileParts::Use;
  Result<std::string> read(std::uint64_t offset, std::uint64_t size, Use& use);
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
  Result<wire::Answer> ask(wire::Question::Kind kind);
  void forget();

  HomeFiles& files_;
  const std::string path_;
  std::atomic<bool> is_known_ = false;
  wire::Answer name_;
  struct stat status_ {};
  FileParts parts_;
  std::mutex mutex_;  // for the first look, and the next two
  std::shared_ptr<const wire::Answer> listing_;
  std::optional<std::string> constant_;  // of the kernel: content, or struct statfs of a directory
  // These are under the mutex of `files_`.
  std::uint64_t used_at_ = 0, content_bytes_ = 0;
  bool is_dropped_ = false;
};

class HomeFiles {
 public:
  /// Beyond any of these, what has gone unused for longest is forgotten.
  struct Limits {
    std::size_t names = 200'000, contents = 8000, content_bytes = 768 << 20;
  };

  /// `store`: for contents that outlast this program, or null.
  HomeFiles(HomeAnswers::Post post, ContentStore* store, const Limits& limits)
      : answers_(std::move(post)), supply_(answers_, store), limits_(limits) {}

  /// Also of a name that is missing.
  Result<std::shared_ptr<HomeFile>> find(const std::string& path);
  /// Has a part come that a task is about to read. Waits only while the link is full.
  void prefetch(const wire::Question& part);
  /// These two are as in HomeAnswers, and wait for no question.
  void learn(wire::Foreseen foreseen) { answers_.learn(std::move(foreseen)); }
  void forget(const wire::Stale& stale);

  PartBorrower& borrower() { return supply_.borrower(); }
  std::uint64_t content_bytes() const { return content_bytes_; }

 private:
  friend class HomeFile;
  using Names = std::map<std::string, std::shared_ptr<HomeFile>>;

  void count(HomeFile& file, std::size_t bytes);
  void drop(Names::iterator from, Names::iterator to);
  void make_room();

  HomeAnswers answers_;
  PartSupply supply_;
  const Limits limits_;
  std::mutex mutex_;  // for the rest
  Names names_;
  std::uint64_t uses_ = 0, contents_ = 0;
  std::atomic<std::uint64_t> content_bytes_ = 0;
};

}  // namespace drover::tasks

// What a checkpoint records of the job's files, so that a restart can tell whether they are still
// the same, and put them back (rollback_plan.h). CRIU itself compares only sizes, and not even
// those of files that are opened for appending.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/files/file_contents.h"
#include "migrate/checkpoint/files/survey.h"
#include "migrate/checkpoint/manifest.pb.h"
#include "migrate/checkpoint/store/store.h"

namespace drover::checkpoint {

/// Its three steps go in order. As little as possible is left to the one in the job's pause.
class FileRecords {
 public:
  /// How much is copied, in this order, and together at most half of the disk's free space.
  struct Allowance {
    std::uint64_t bytes;
    std::size_t files;
  };
  /// What a restart is likely to need: files that are open for writing, and temporary ones.
  static constexpr Allowance kForNeeded{std::uint64_t{4} << 30, 20'000};
  /// Programs and libraries.
  static constexpr Allowance kForInstalled{std::uint64_t{4} << 30, 20'000};
  /// What the job has written before, newest first.
  static constexpr Allowance kForOwn{std::uint64_t{256} << 20, 5000};
  /// Other files in its directories, smallest first.
  static constexpr Allowance kForNear{std::uint64_t{32} << 20, 1000};
  /// A larger file that is written only at its end is not copied: it can be cut back.
  static constexpr std::uint64_t kLargestExtended = std::uint64_t{16} << 20;
  /// A larger one that is not open for writing is known by its size and modification time.
  static constexpr std::uint64_t kLargestDigested = std::uint64_t{1} << 30;

  /// Copies go into `draft`; those that `earlier` has are linked.
  FileRecords(std::string draft, const Checkpoint& earlier);

  /// While the job runs: records what it does not have open for writing, and reads the large files
  /// that it extends. If it overwrites a part of one before it is frozen, the digest fits no state
  /// of the file, and a restart is refused. `began_ns`: when the job began, by the wall clock.
  void read_ahead(const Survey& survey, std::int64_t began_ns);
  /// While it stands still: records the rest, and what has changed meanwhile.
  Status take(const Survey& survey);
  /// When it runs again: puts all into `manifest`, and onto the disk what the job has written.
  /// `shared`: shared_with_others.
  Status finish(const std::set<std::string>& shared, Manifest& manifest);
  /// After that: which files a restart is likely to need and has no copy of, in words; or empty.
  std::string warning() const;

 private:
  enum class Need : std::uint8_t { kNeeded, kInstalled, kOwn, kNear, kNone };
  struct Record {
    JobFile entry;
    FileUse use;
    dev_t device = 0;
    Need need = Need::kNone;
    bool is_copied = false;  // or is to be
  };
  struct Begun {
    ino_t inode = 0;
    PrefixDigest digest;
  };

  Status describe(const Survey& survey, bool is_frozen);
  static Need need_of(const Record& record);
  void choose_copies();
  Status record_unwritten(Record& record);
  bool reuse(Record& record);
  Status record_written(Record& record);
  Status copy(const NamedFile& file, JobFile& entry);
  std::string next_copy_name();
  Result<std::string> digest_of_copy(const JobFile& entry) const;
  Status sync_file_systems() const;

  std::string draft_;
  std::string earlier_path_;
  std::map<std::string, JobFile> earlier_;
  std::int64_t began_ns_ = 0;
  std::uint64_t room_bytes_ = UINT64_MAX;
  std::map<std::string, JobFile> ahead_;
  std::map<std::string, Begun> begun_;
  std::vector<Record> records_;
  std::vector<StreamUse> streams_;
  std::set<std::string> copies_;  // in the draft
};

}  // namespace drover::checkpoint

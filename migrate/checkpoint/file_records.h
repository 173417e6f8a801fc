// What a checkpoint records of the job's files, so that a restart can tell whether they are still
// the same (file_rollback.h). CRIU itself compares only sizes, and not even those of files that are
// opened for appending.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/result.h"
#include "migrate/checkpoint/file_contents.h"
#include "migrate/checkpoint/manifest.pb.h"
#include "migrate/checkpoint/survey.h"

namespace drover::checkpoint {

/// Its three steps go in order. As little as possible is left to the one in the job's pause.
class FileRecords {
 public:
  /// A file up to this size is copied into the checkpoint if the job writes it; and if it reads it
  /// and may have made it, as a compiler its temporary files. Smaller ones first, up to the sum.
  static constexpr std::uint64_t kLargestCopy = std::uint64_t{16} << 20;
  static constexpr std::uint64_t kMostCopied = std::uint64_t{128} << 20;
  /// A larger one that the job only reads is known by its size and modification time.
  static constexpr std::uint64_t kLargestDigested = std::uint64_t{1} << 30;

  /// While the job runs: reads the large files that it extends. If it overwrites a part of one
  /// before it is frozen, the digest fits no state of the file, and a restart is refused.
  void read_ahead(const Survey& survey);
  /// While it stands still: records what it can change. Copies go into `draft`. `began_ns`: when
  /// the job began, by the wall clock.
  Status take(const Survey& survey, const std::string& draft, std::int64_t began_ns);
  /// When it runs again: puts all into `manifest`, and onto the disk what the job has written.
  /// `shared`: shared_with_others. `earlier`: a manifest whose digests may still hold.
  Status finish(const std::set<std::string>& shared, const Manifest& earlier, Manifest& manifest);

 private:
  struct Record {
    JobFile entry;
    NamedFile file;
    FileUse use;
    NamedFile copy{};
  };
  struct Begun {
    ino_t inode = 0;
    PrefixDigest digest;
  };

  Status copy(Record& record, const std::string& draft);
  Status digest_written(Record& record);
  Status sync_file_systems() const;

  std::map<std::string, Begun> begun_;
  std::vector<Record> records_;
  std::vector<StreamUse> streams_;
  std::size_t copies_ = 0;
};

}  // namespace drover::checkpoint

// Who has changed a file since a checkpoint. The change log says so for as long as it goes. After
// its end, and in directories that were not watched, the times of the files have to tell.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <string>

#include "migrate/checkpoint/changes/change_log.h"
#include "migrate/checkpoint/manifest.pb.h"
#include "migrate/checkpoint/rollback/server_clocks.h"

namespace drover::checkpoint {

enum class Author : std::uint8_t {
  kOthers,  ///< or nobody
  kJob,
  kBoth,
  kUnknown,
};

/// One path, at the checkpoint and now.
struct FileHistory {
  std::string path;
  const JobFile* then = nullptr;  ///< null if the checkpoint does not have it
  bool exists = false;
  struct stat now {};
  PathChanges logged{};
  bool is_in_jobs_directory = false;  ///< one that the job has made, renamed or removed since

  bool was_open() const { return then != nullptr && then->written(); }  ///< for writing
};

/// When this machine, or container, last started, by the wall clock.
std::int64_t own_boot_ns();

class Authorship {
 public:
  /// The first three outlive this.
  Authorship(const Manifest& manifest, const Changes& changes, ServerClocks& clocks,
             std::int64_t boot_ns);

  Author of(const FileHistory& file) const;
  /// Whether the job may have changed something in it that the log does not have.
  bool has_gap(const std::string& directory) const;
  /// The same of one file.
  bool may_be_unlogged(const FileHistory& file) const;
  /// Whether more is missing than the moments before a crash, so that any file may have changed.
  bool is_log_broken() const;
  std::int64_t ended_ns() const { return ended_ns_; }

 private:
  bool is_changed_by_others(const FileHistory& file) const;
  bool has_gained_only_messages(const FileHistory& file) const;
  bool may_have_arrived(const FileHistory& file) const;
  Author guess(const FileHistory& file) const;
  bool has_changed_after_end(const std::string& path, const struct stat& status) const;
  bool is_watched(const std::string& directory) const;

  const Manifest& manifest_;
  const Changes& changes_;
  ServerClocks& clocks_;
  bool has_rebooted_;      // since the log broke off
  std::int64_t ended_ns_;  // by then the job ran no more
};

}  // namespace drover::checkpoint

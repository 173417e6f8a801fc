// The descriptors of a lost body, each from its opening or the image to its closing or the loss,
// and how a rerun treats each of them.
#pragma once

#include <deque>
#include <map>

#include "migrate/guest/rerun/own_channel.h"
#include "migrate/guest/rerun/read_check.h"
#include "migrate/guest/rerun/recorded_run.h"
#include "migrate/guest/rerun/settled_process.h"
#include "migrate/guest/rerun/written_stream.h"

namespace drover {

inline constexpr std::size_t kNoStep = SIZE_MAX;

/// What descriptors of one pipe, terminal or open file description have in common.
struct RecordedStream {
  const DescriptorFacts* facts =
      nullptr;              ///< null if it was closed before the loss, and not deleted
  bool may_divide = false;  ///< it keeps no bounds of messages
  WrittenStream written = {};
  std::deque<std::size_t> inputs = {};  ///< steps that have read bytes, the end, or epoll events
  std::size_t input_offset = 0;         ///< so many bytes of the first have been taken
  std::size_t revocable_from = 0;       ///< one more than the last step that rests on its content
  int writer_fd = -1;                   ///< one that P has open for writing
  std::size_t last_written = 0;         ///< one more than the step that was repeated last
};

struct RecordedFile {
  enum Use : std::uint8_t {
    kStream,
    kSkipped,  ///< an unchanged file that was only read, or a private object: the rerun opens its
               ///< own
    kReread,   ///< an unchanged file from before the image: it is read through `alias`
    kOwn,      ///< `channel`
  };

  int fd = 0;
  std::size_t since = 0;         ///< the step that closed the last file with this number
  std::size_t opened = kNoStep;  ///< by a path, or as a private object
  std::size_t closed = kNoStep;
  std::vector<std::size_t> steps = {};  ///< that are mainly about it
  /// One more than the last step that has done more than to read or write it, or 0.
  std::size_t last_barrier = 0;
  bool is_private_object = false;                  ///< and has been used only as such
  std::vector<const RecordedFile*> partners = {};  ///< in epoll_ctl(2), or the other end
  bool is_pinned = false;  ///< a step needs this very descriptor, and has to be repeated
  const DescriptorFacts* facts = nullptr;  ///< if P has it still

  Use use = kStream;
  RecordedStream* stream = nullptr;
  OwnChannel* channel = nullptr;
  int alias = -1;
};

class RecordedFiles {
 public:
  /// All outlive this.
  RecordedFiles(const RecordedRun& run, SettledProcess& process, StoredJournal& journal)
      : run_(run), process_(process), journal_(journal) {}
  RecordedFiles(const RecordedFiles&) = delete;
  RecordedFiles& operator=(const RecordedFiles&) = delete;

  /// To be called first. It asks home about the files.
  Status classify();

  /// The file that a step is mainly about, or null.
  RecordedFile* of_step(std::size_t step) const { return of_step_[step]; }
  /// The file that has this number once the barriers before that step are repeated, or null.
  RecordedFile* at(int fd, std::size_t step);
  /// The one that P has under this number, or null.
  RecordedFile* in_process(int fd);
  std::deque<RecordedStream>& streams() { return streams_; }
  /// The first opening with that digest if those are skipped, or kNoStep.
  std::size_t first_skipped(std::uint64_t digest) const;
  /// Whether the lost body has changed its working directory or root.
  bool has_changed_directory() const { return has_changed_directory_; }

  /// At the end of the rerun: whether the files that it has read through P have stayed the same.
  Status check_still_unchanged();
  /// What makes P's descriptors agree with the rerun, except for streams.
  Status add_adjustments(std::vector<Adjustment>& adjustments);

 private:
  RecordedFile& current(int fd);
  Status take_step(std::size_t index);
  Status take_private_objects(std::size_t index);
  void close(int fd, std::size_t step);
  Status skip_unchanged_files();
  Result<bool> has_only_seen(const RecordedFile& file, std::uint64_t inode);
  void skip_private_objects();
  Status reread_if_unchanged(RecordedFile& file);
  Status make_own_channel(std::int32_t first);
  Result<bool> reads_the_same(ReadCheck check);
  std::optional<std::uint64_t> offset_at_image(const RecordedFile& file) const;
  bool may_have_had_unknown_writers() const;
  void make_streams();
  RecordedStream& make_stream(const RecordedFile& file);
  void find_deleted_files();

  const RecordedRun& run_;
  SettledProcess& process_;
  StoredJournal& journal_;
  std::deque<RecordedFile> files_;
  std::map<int, RecordedFile*> open_;                   // at the step that is read, then at the end
  std::map<int, std::deque<RecordedFile*>> by_number_;  // without the skipped and the closed ones
  std::map<int, std::size_t> last_closed_;
  std::vector<RecordedFile*> of_step_;
  std::deque<RecordedStream> streams_;
  std::deque<OwnChannel> channels_;
  std::map<std::uint64_t, std::size_t> skipped_;
  std::vector<ReadCheck> checks_;  // that have held
  std::size_t last_sharing_ = 0;  // one more than the last step that may have passed descriptors on
  bool has_changed_directory_ = false;
};

}  // namespace drover

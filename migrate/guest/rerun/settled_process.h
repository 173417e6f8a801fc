// P, as a rerun sees it: all calls of the lost body have ended, and it stays as they have left it.
// The rerun can have it make calls that no other process notices.
#pragma once

#include <filesystem>
#include <map>
#include <set>

#include "common/net/secure_channel.h"
#include "migrate/guest/journal/stored_journal.h"
#include "migrate/journal/rerun_messages.h"
#include "remote-syscall/guest/body/body.h"

namespace drover {

/// What a call of a rerun is answered with.
struct RerunAnswer {
  std::int64_t result = 0;
  std::vector<Piece> pieces = {};
  Bytes data = {};
  CallEnd end = CallEnd::kDone;
  ByteView outputs = {};  ///< instead of pieces: those of a kAnswer in the journal

  /// Appends the content of one of the request's out ranges.
  void add(const OutRange& out, ByteView bytes);
};
/// Nothing if the thread has to wait.
using MaybeAnswer = Result<std::optional<RerunAnswer>>;

class SettledProcess {
 public:
  /// What is known of a path since the image.
  enum class PathState : std::uint8_t {
    kUnchanged,  ///< a file or directory by its ctime, which P may open again
    kOfMachine,  ///< a file of the kernel's, of which any reading will do
    kRandom,     ///< /dev/urandom
    kMissing,
    kUnknown,
  };

  /// The references outlive this.
  SettledProcess(const Body& body, SecureChannel& home, ProcessFacts facts)
      : body_(body), home_(home), facts_(std::move(facts)) {}

  const ProcessFacts& facts() const { return facts_; }
  /// Files are opened with higher numbers than this.
  void keep_free_up_to(int fd) { least_fd_ = std::max(least_fd_, fd + 1); }
  /// Whether `execute` has opened that descriptor, and it is still open.
  bool has_opened(int fd) const { return opened_.contains(fd); }
  /// Likewise, for what makes_private_object().
  bool has_made(int fd) const { return made_.contains(fd); }
  /// It grows whenever one of those may have become ready.
  std::uint64_t changes() const { return changes_; }

  /// In that thread, or in the main one if P lacks it. Nothing if home refuses.
  MaybeAnswer execute(std::int32_t tid, const CallRequest& request);
  /// A call of the supervisor's own. Its arguments may have kPath and kRoom as pointers.
  MaybeAnswer call(int number, const CallArguments& arguments, const std::string& path = {});
  static constexpr std::uint64_t kPath = 1 << 20, kRoom = 1 << 30;

  /// Whether all that the body has at home are rings that nothing changes. libuv looks at its rings
  /// in each turn of its loop.
  bool shares_only_idle_rings() const;
  /// Gives the payload of a kAccessed for that of a kAccess; none if home refuses.
  Result<Bytes> read_ring(ByteView access) { return ask(FrameType::kTryAccess, access); }

  Result<PathState> state_of(int directory, const std::string& path, bool follows);
  /// Of a path that `state_of` has found unchanged from the working directory.
  std::uint64_t inode_of(const std::string& path) const { return paths_.at({path, true}).inode; }
  /// Whether a path that is missing has been so since the image.
  Result<bool> has_always_missed(int directory, std::filesystem::path path);
  /// Whether all paths that `state_of` has found unchanged or missing still are.
  Result<bool> are_paths_as_they_were();
  /// Opens a file for reading, at that offset. Nothing if that fails.
  Result<std::optional<int>> open(const std::string& path, std::uint64_t offset);
  /// Not if closing it would end a record lock, or if P lacks what the rerun writes there.
  bool may_open_again(std::uint64_t inode) const;
  bool can_read(std::uint64_t inode) const;
  /// The id for a thread that the body makes, or nothing. `exists` tells which ones the body has.
  Result<std::optional<std::int32_t>> id_for_thread(
      std::int32_t maker, const std::function<bool(std::int32_t)>& exists);
  /// Whether P has that thread, or has it as a spare one.
  bool has_thread(std::int32_t tid) const;

 private:
  struct Found {
    PathState state = PathState::kUnknown;
    std::uint64_t inode = 0;

    bool operator==(const Found&) const = default;
  };

  Result<Bytes> ask(FrameType kind, ByteView payload);
  Result<Found> look_up(int directory, const std::string& path, bool follows);

  const Body& body_;
  SecureChannel& home_;
  ProcessFacts facts_;
  int least_fd_ = 3;
  std::set<int> opened_;
  std::set<int> made_;
  std::uint64_t changes_ = 1;
  std::map<std::pair<std::string, bool>, Found> paths_;  // from the working directory
};

}  // namespace drover

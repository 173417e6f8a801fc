// Gets the mapped files of a process that leaves home to its node.
#pragma once

#include <string>

#include "migrate/deputy/departure/away_process.h"
#include "migrate/image/image_sender.h"

namespace drover {

/// For hashing mapped files and getting them to the node. Only a program's first moves need much.
struct ContentTime {
  std::int64_t elapsed_ns = 0;
  std::int64_t cpu_ns = 0;
};

class LeavingContents {
 public:
  /// All outlive this.
  LeavingContents(AwayProcess& process, ImageSender& sender, const KnownDigests& digests,
                  const std::string& node)
      : process_(process), sender_(sender), digests_(digests), node_(node) {}

  /// Whether it has large libraries, and its program has not been to the node: it is not to stand
  /// still for the seconds that they may take. Only a guess, for the node is not asked.
  bool may_take_long() const;

  /// While the process runs. After a step that took long it has probably mapped more, which is not
  /// to wait for the pause: `areas` are then replaced by what `look` gives, whose error ends this.
  using Look = std::function<Result<std::vector<MemoryArea>>()>;
  Status send_ahead(std::vector<MemoryArea>& areas, const Look& look);
  /// What is new or has changed, once it stands still.
  Status send_rest(const std::vector<MemoryArea>& areas);

  /// Files are being hashed, or another deputy is awaited for that. No frame is half sent.
  bool is_hashing() const { return is_hashing_; }
  const ContentTime& time() const { return time_; }

 private:
  Status take_up(const std::vector<MemoryArea>& areas);
  Status send_taken_up();
  std::optional<FilePart> mark_of_visit() const;

  AwayProcess& process_;
  ImageSender& sender_;
  const KnownDigests& digests_;
  const std::string& node_;
  std::uint32_t offered_ = 0;
  bool is_hashing_ = false;
  ContentTime time_;
};

}  // namespace drover

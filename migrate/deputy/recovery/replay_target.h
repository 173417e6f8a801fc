// Home's side of one replay: gives a new supervisor the stored image, and what it asks for of the
// rest.
#pragma once

#include "migrate/deputy/departure/outbound.h"
#include "migrate/deputy/protection/protection.h"
#include "migrate/deputy/recovery/rerun_service.h"

namespace drover {

class ReplayTarget {
 public:
  /// `link` is open. The references outlive this, and what is stored is whole whenever this is
  /// used. `rerun` is null for an exact replay.
  ReplayTarget(SupervisorLink link, Protection& protection, const AwayProcess& process,
               std::unique_ptr<RerunService> rerun)
      : rerun_(std::move(rerun)),
        link_(std::move(link)),
        protection_(protection),
        process_(process) {}

  /// `silence`: since the lost body was last heard. `meanwhile` is called often; its error ends
  /// this.
  Status send_image(std::chrono::nanoseconds silence, const SignOfLife& meanwhile);
  /// Answers what has come. Whether the body has got to the end of the journal.
  Result<bool> serve();
  /// Null unless it is a rerun.
  RerunService* rerun() { return rerun_.get(); }
  /// Of a rerun that has got to the end.
  const RerunEnd& rerun_end() const { return rerun_end_; }

  /// Lets the body run, unless the process is `stopped`, and sends it the frames that the lost one
  /// had not taken. A link that fails now loses a body as at any other time.
  Status commit(bool stopped);
  /// What the replay may take; 0 until the image has been sent.
  std::chrono::seconds time_limit() const { return time_limit_; }
  SupervisorLink& link() { return link_; }
  const SupervisorLink& link() const { return link_; }

 private:
  Status send_contents(const SignOfLife& meanwhile);
  Status send_frames(const StoredImage::Extent& extent, const SignOfLife& meanwhile);
  Result<Bytes> read_stored(const StoredAsked& asked);
  Result<Bytes> read_content(const Sha256Digest& digest, std::uint64_t offset, std::size_t most);

  std::unique_ptr<RerunService> rerun_;  // it taps the link
  RerunEnd rerun_end_;
  SupervisorLink link_;
  Protection& protection_;
  const StoredProcess& stored_ = protection_.stored();
  const AwayProcess& process_;
  std::chrono::seconds time_limit_{};
};

}  // namespace drover

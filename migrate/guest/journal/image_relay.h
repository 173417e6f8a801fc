// The target of a hop passes the image on to home, as a snapshot, so that the process is protected
// from the commit on (docs/internals/protection.md, "Snapshots"). Its own uplink is idle meanwhile.
#pragma once

#include "migrate/guest/arrival/body_image.h"

namespace drover {

class ImageRelay {
 public:
  /// `home` outlives this.
  explicit ImageRelay(SecureChannel& home) : home_(home) {}

  /// Home has asked for it. Without this, the others do nothing.
  Status begin();
  /// Any frame of the source's.
  Status pass_on(const Frame& frame);
  Status end(const HostedImage& image);

 private:
  SecureChannel& home_;
  bool is_wanted_ = false;
};

}  // namespace drover

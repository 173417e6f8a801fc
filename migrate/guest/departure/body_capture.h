// Taking the image of a frozen body, as home's CPU would have it.
#pragma once

#include <vector>

#include "migrate/guest/arrival/body_image.h"

namespace drover {

struct BodyCapture {
  std::vector<MemoryArea> areas;  ///< from smaps: those of the layout
  Layout layout;
  ProcessState state;
};

Result<BodyCapture> capture_body(Body& body, const HostedImage& hosted,
                                 const SignalsOfThreads& undelivered);
/// Its pages have been sent, or will not be: it can go on here, should the move come to nothing.
void undo_capture(Body& body);

}  // namespace drover

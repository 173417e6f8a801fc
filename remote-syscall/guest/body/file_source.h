// What the supervisor of a body needs for the files that it maps while away (file_mapping.h).
#pragma once

#include "common/net/frame.h"
#include "common/process/tracing/traced_thread.h"
#include "remote-syscall/file_mapping.h"

namespace drover {

class FileSource {
 public:
  virtual ~FileSource() = default;

  /// kMappedContent and kContent.
  virtual Status on_frame(const Frame& frame) = 0;
  /// Whether a content that home has told of is still on its way.
  virtual bool is_coming(std::uint32_t index) const = 0;
  /// Whether it has come, and has not been given up.
  virtual bool is_here(std::uint32_t index) const = 0;
  /// Has a stopped thread map it as the call says. Gives the result of that, or a negative errno.
  /// An error leaves the body as it was, but for what MAP_FIXED was to replace.
  virtual Result<std::int64_t> map(const TracedThread& thread, std::uint32_t index,
                                   const MappingCall& call) = 0;
  /// The same for a page that stays home: the thread maps what stands in for it.
  virtual Result<std::int64_t> map_stand_in(const TracedThread& thread, ForeignRange page) = 0;
  /// Gives up the contents that the body maps no more, or has never come to map, and tells home.
  /// No thread may be in an mmap(2) of a file: home may have named one of them for it.
  virtual Status release_unmapped() = 0;
};

}  // namespace drover

// What the home side of a process needs for the files that it has mapped, and maps while away
// (file_mapping.h).
#pragma once

#include <optional>

#include "common/net/secure_channel.h"
#include "remote-syscall/file_mapping.h"
#include "remote-syscall/home/files/files.h"
#include "remote-syscall/home/hollow/hollow_thread.h"

namespace drover {

class FileHolder {
 public:
  /// With kRoutine no news waits for the answer, so libraries, of which a program may have
  /// hundreds, are checked less often.
  enum class Scope : std::uint8_t { kAll, kRoutine };

  virtual ~FileHolder() = default;

  /// Has P map the file, by a thread that is stopped, and tells the guest of its content. Gives the
  /// number of that with the bits that go with it, or the negative errno of P's call; nothing if
  /// the process has to come home.
  virtual Result<std::optional<std::int64_t>> map(const HollowThread& thread,
                                                  const MappingCall& call, HomeFiles& files,
                                                  SecureChannel& guest) = 0;
  /// Whether P may get a writable shared mapping of the file. A copy that the body has mapped would
  /// not show the stores, and under a limit P's address space does not count as the program's.
  virtual bool allows_stores_to(const struct stat& file) const = 0;
  /// Whether a call would come to something else because of what P holds.
  virtual bool is_in_the_way_of(const CallRequest& request) const = 0;
  /// Whether a file of which the body has a copy mapped has changed, or may have. That stays so.
  virtual bool has_changed(Scope scope) = 0;
};

}  // namespace drover

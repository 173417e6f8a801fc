// What a node can send to a task-agent: questions are answered and logs are committed, in an empty
// root directory. A log that is discarded leaves nothing there. Needs root.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "migrate/compression.h"
#include "migrate/tasks/agent/commit.h"
#include "migrate/tasks/agent/foresight.h"

using namespace drover;
using namespace drover::tasks;

namespace {

void require(bool held) {
  if (!held) std::abort();
}

/// Between inputs libFuzzer needs its files.
class EmptyRoot {
 public:
  EmptyRoot() {
    require(::mount("fuzz", "/mnt", "tmpfs", 0, "size=1m") == 0 && ::chdir("/mnt") == 0 &&
            ::chroot(".") == 0);
  }
  ~EmptyRoot() {
    require(::fchdir(root_.get()) == 0 && ::chroot(".") == 0 && ::fchdir(directory_.get()) == 0 &&
            ::umount2("/mnt", MNT_DETACH) == 0);
  }

 private:
  OwnedFd root_{::open("/", O_PATH)}, directory_{::open(".", O_PATH)};
};

}  // namespace

extern "C" int LLVMFuzzerInitialize(int*, char***) {
  require(::unshare(CLONE_NEWNS) == 0 &&
          ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0);
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static ChangeHints hints;
  static const FileServer files(hints);
  static ServedMounts mounts;
  const ByteView input = std::as_bytes(std::span(data, size));
  if (const auto plain = decompress_piece(input, kPartBytes)) require(plain->size() <= kPartBytes);
  const auto question = decode_message<wire::Question>(input, "node");
  const auto log = decode_message<wire::Log>(input, "node");
  if (!question && !log) return 0;
  const EmptyRoot root;
  UseHistory history{OwnedFd()};
  Foresight foresight({files, hints, history, mounts}, std::nullopt, 1, [](const wire::ToHost&) {});
  if (question) foresight.follow(*question, files.answer(1, *question));
  if (log) history.note({1, 2}, *log);
  foresight.prepare({1, 2});
  hints.remove(1);
  if (!log) return 0;
  wire::Start start;
  const wire::Outcome outcome;
  auto streams = InheritedStreams::describe({}, {}, start);
  std::int64_t last_ns = 0;
  CommitClock clock(last_ns);
  const auto discard = Commit(*log, outcome, *streams, clock).run();
  if (discard && *discard) require(std::filesystem::is_empty("/"));
  return 0;
}

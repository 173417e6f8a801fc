#include "loadd/program_store.h"

#include <fcntl.h>
#include <unistd.h>

#include "common/durable_file.h"
#include "common/log.h"
#include "common/sha256.h"

namespace drover {

void ProgramStore::open(const std::string& path, ProgramHistory& history) {
  constexpr std::size_t kMostBytes = 1 << 20;
  path_ = path;
  saved_ = history.encode();
  file_.reset(::open(path.c_str(), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  const auto text = file_ ? read_small_file(path, kMostBytes) : errno_error(path);
  if (!text) return log_warn("cannot load the history of programs: {}", text.error().message());
  WireReader reader(as_bytes(*text));
  const auto digest = reader.record<Sha256Digest>();
  const ByteView encoded = reader.raw(reader.remaining());
  if (!text->empty() && (digest != sha256(encoded) || !history.restore(encoded)))
    log_warn("{}: damaged or of another version; ignoring it", path);
}

void ProgramStore::save(const ProgramHistory& history) {
  Bytes encoded = history.encode();
  if (!file_ || encoded == saved_) return;
  saved_ = std::move(encoded);
  WireWriter all;
  all.raw(sha256(saved_));
  all.raw(saved_);
  const auto size = std::ssize(all.data());
  errno = ENOSPC;  // of a short write
  if (::pwrite(file_.get(), all.data().data(), all.data().size(), 0) != size ||
      ::ftruncate(file_.get(), size) != 0)
    log_warn("cannot save the history of programs: {}", errno_error(path_).message());
}

}  // namespace drover

// A content whose digest is remembered, read from its file. Every change to that file shows in its
// ctime (known_digests.h), so one fstat(2) at the end tells as much as hashing it again.
#pragma once

#include "migrate/image/known_digests.h"
#include "migrate/image/mapped_file.h"

namespace drover {

class SettledContent {
 public:
  SettledContent(MappedFile file, const FilePart& part) : file_(std::move(file)), part_(part) {}

  /// Whole pages, from `offset` in the content on.
  Status read(std::uint64_t offset, std::span<std::byte> into) const {
    return file_.read(part_.offset + offset, into);
  }

  /// Whether all that has been read so far is as the digest says.
  bool is_unchanged() const {
    struct stat now {};
    return fstat(file_.descriptor().get(), &now) == 0 &&
           FilePart::of(now, part_.offset, part_.length) == part_;
  }

 private:
  MappedFile file_;
  FilePart part_;
};

}  // namespace drover

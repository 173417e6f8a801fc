#include "migrate/deputy/departure/family_record.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace drover {

Result<FamilyRecord> FamilyRecord::make() {
  FamilyRecord record;
  if (getentropy(record.base.data(), record.base.size()) != 0 ||
      getentropy(record.key.data(), record.key.size()) != 0)
    return errno_error("generate a key for its pages");
  return record;
}

std::optional<FamilyRecord> FamilyRecord::read(const OwnedFd& file) {
  struct stat status {};
  if (fstat(file.get(), &status) != 0) return std::nullopt;
  Bytes encoded(static_cast<std::size_t>(status.st_size));
  if (pread(file.get(), encoded.data(), encoded.size(), 0) != status.st_size) return std::nullopt;
  WireReader in(encoded);
  FamilyRecord record;
  record.base = in.record<Sha256Digest>();
  record.key = in.record<PageTagger::Key>();
  auto pages = PageIndex::decode(in);
  if (!pages) return std::nullopt;
  record.pages = *std::move(pages);
  record.tags.resize(in.count(sizeof(PageTagger::Tag)));
  for (PageTagger::Tag& tag : record.tags) tag = in.record<PageTagger::Tag>();
  const ByteView copy = in.bytes();
  record.copy.assign(copy.begin(), copy.end());
  if (!in.finish("record") || record.tags.size() != record.pages.end() / kPageSize)
    return std::nullopt;
  return record;
}

void FamilyRecord::write(const OwnedFd& file) const {
  WireWriter out;
  out.record(base);
  out.record(key);
  pages.encode(out);
  out.number(static_cast<std::uint32_t>(tags.size()));
  out.raw(std::as_bytes(std::span(tags)));
  out.bytes(copy);
  if (ftruncate(file.get(), 0) != 0) return;
  [[maybe_unused]] const ssize_t written =
      pwrite(file.get(), out.data().data(), out.data().size(), 0);
}

const PageTagger::Tag* FamilyRecord::tag_at(ForeignAddress page) const {
  const auto offset = pages.offset_of({page, page + kPageSize});
  return offset ? &tags[*offset / kPageSize] : nullptr;
}

bool try_to_lock_record(const OwnedFd& file) {
  struct flock lock = {F_WRLCK, SEEK_SET, 0, 0, 0};
  return fcntl(file.get(), F_SETLK, &lock) == 0;
}

}  // namespace drover

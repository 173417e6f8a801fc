#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <utility>

#include "common/keepalive.h"
#include "common/process/user_thread.h"
#include "common/sha256.h"
#include "migrate/image/capture.h"
#include "migrate/image/mapped_file.h"
#include "migrate/image/mapping_bypass.h"
#include "migrate/image/public_path.h"

namespace drover {
namespace {

constexpr std::size_t kContentsPiece = 1 << 20;

/// Anybody may read the file, and it is still the one that is mapped.
bool is_public_file(const MemoryArea& area) {
  struct stat st {};
  if (area.deleted || stat(area.name.c_str(), &st) != 0) return false;
  return may_be_read_by_all(st) && st.st_ino == area.inode && is_public_path(area.name);
}

/// Nothing if that cannot be known: we lack the right, or the process has changed its mapping.
std::optional<struct stat> status_of_file(pid_t pid, const MemoryArea& area) {
  const auto status = MappedFile::status_of(pid, area.range, area.inode);
  if (!status || status->st_ino != area.inode) return std::nullopt;
  return *status;
}

std::optional<FilePart> part_of(const MemoryArea& area, const std::optional<struct stat>& file) {
  if (!file) return std::nullopt;
  return FilePart::of(*file, area.file_offset, area.range.size());
}

std::span<const ForeignRange> holes_in(const std::vector<ForeignRange>& holes, ForeignRange range) {
  return {std::ranges::upper_bound(holes, range.start, {}, &ForeignRange::end),
          std::ranges::lower_bound(holes, range.end, {}, &ForeignRange::start)};
}

/// Where the start of its file would be, modulo 2^64. That is the same for all parts of a mapping.
std::uint64_t origin_of(ForeignRange mapping, std::uint64_t file_offset) {
  return mapping.start.value() - file_offset;
}

/// What is asked once for the mappings of a file that follow each other, as those of a library do.
class FileFacts {
 public:
  FileFacts(pid_t pid, const MemoryArea& area) : area_(&area), status_(status_of_file(pid, area)) {}

  bool are_of(const MemoryArea& area) const {
    return area.device == area_->device && area.inode == area_->inode && area.name == area_->name;
  }
  const std::optional<struct stat>& status() const { return status_; }
  bool is_public() {
    if (!is_public_) is_public_ = is_public_file(*area_);
    return *is_public_;
  }

 private:
  const MemoryArea* area_;
  std::optional<struct stat> status_;
  std::optional<bool> is_public_;
};

Content content_of(const MemoryArea& area, const PartDigest& digest, bool is_public) {
  Content content;
  content.key = digest.key;
  content.size = digest.size;
  content.device = area.device;
  content.inode = area.inode;
  content.file_offset = area.file_offset;
  content.mapped_size = area.range.size();
  content.path = area.name;
  content.is_public = is_public ? 1 : 0;
  return content;
}

/// Whether the file has what the area shows in the pages that the process has not written.
bool shows_file(const MemoryArea& area, const MappedFile& file, const ForeignMemory& memory,
                const PageMap& pages) {
  std::array<std::byte, kPageSize> shown, stored;
  for (ForeignAddress at = area.range.start; at < area.range.end && memory.read_unpinned(at, shown);
       at = at + kPageSize) {
    keep_alive();
    if (file.read(area.file_offset + (at - area.range.start), stored) && stored == shown) continue;
    const auto written = pages.pages_with_own_content({at, at + kPageSize});
    if (!written || written->empty()) return false;
  }
  return true;
}

/// Of `length` bytes, or of the pages before the first one that cannot be read: the file ends
/// there.
PartDigest digest_pages(std::uint64_t length,
                        const std::function<Status(std::uint64_t, std::span<std::byte>)>& read) {
  PartDigest digest;
  Sha256 sha;
  Bytes buffer(std::min<std::uint64_t>(kContentsPiece, length));
  for (std::size_t piece = buffer.size(); digest.size < length;) {
    const std::span into(buffer.data(), std::min<std::uint64_t>(piece, length - digest.size));
    keep_alive();
    if (read(digest.size, into)) {
      sha.update(into);
      digest.size += into.size();
    } else if (std::exchange(piece, kPageSize) == kPageSize) {
      break;
    }
  }
  digest.key = sha.finish();
  return digest;
}

std::optional<PartDigest> learn_digest(const KnownDigests& known, pid_t pid, ForeignRange mapping,
                                       const FilePart& part) {
  // From the file: the process may write to its own pages while they are read.
  const auto file = MappedFile::open(pid, mapping, part.inode);
  if (!file || !known.watch(file->descriptor(), part)) return std::nullopt;
  bool whole = true;
  const PartDigest digest =
      digest_pages(part.length, [&](std::uint64_t offset, std::span<std::byte> into) {
        Status got = file->read(part.offset + offset, into);
        whole = whole && (got || got.error().code == EFAULT);
        return got;
      });
  struct stat after {};
  if (!whole || fstat(file->descriptor().get(), &after) != 0 ||
      FilePart::of(after, part.offset, part.length) != part) {
    return std::nullopt;
  }
  known.remember(part, digest);
  return digest;
}

}  // namespace

bool may_be_read_by_all(const struct stat& file) {
  return file.st_uid == 0 && (file.st_mode & S_IROTH) != 0 && S_ISREG(file.st_mode);
}

Result<HomeContents::Source> HomeContents::Source::of(const MemoryArea& area,
                                                      const ForeignMemory& memory,
                                                      const PageMap& pages,
                                                      const std::function<bool()>& may_open) {
  Source source{area.range, area.file_offset, area.inode};
  if (area.shared) return source;
  DROVER_TRY(source.holes, pages.pages_with_own_content(area.range));
  if ((source.holes.empty() && (area.protection & PROT_WRITE) == 0) || !may_open()) return source;
  auto file = MappedFile::open(memory.pid(), area.range, area.inode);
  std::array<std::byte, kPageSize> first;
  source.from_file = file && file->read(area.file_offset, first) &&
                     (!file->is_on_overlay() || shows_file(area, *file, memory, pages));
  if (source.from_file) source.holes.clear();
  if (source.from_file && MappedFile::is_opened_by_name())
    source.kept = std::make_shared<MappedFile>(*std::move(file));
  return source;
}

Status HomeContents::Source::read(const ForeignMemory& memory, std::uint64_t offset,
                                  std::span<std::byte> into) const {
  if (kept) return kept->read(file_offset + offset, into);
  if (from_file) {
    // Not kept open: a process may map more files than we may have descriptors.
    DROVER_TRY(const MappedFile file, MappedFile::open(memory.pid(), mapping, inode));
    return file.read(file_offset + offset, into);
  }
  if (is_bypassed && part &&
      read_bypassing(memory.pid(), mapping, part->inode, file_offset + offset, into))
    return {};
  const ForeignRange range{mapping.start + offset, mapping.start + offset + into.size()};
  std::fill(into.begin(), into.end(), std::byte{0});
  ForeignAddress at = range.start;
  const auto clean_up_to = [&](ForeignAddress end) -> Status {
    if (at < end) {
      return user_thread::call(
          true, [&] { return memory.read(at, into.subspan(at - range.start, end - at)); });
    }
    return {};
  };
  for (const ForeignRange& hole : holes_in(holes, range)) {
    DROVER_CHECK(clean_up_to(std::max(at, std::min(hole.start, range.end))));
    at = std::max(at, std::min(hole.end, range.end));
  }
  return clean_up_to(range.end);
}

void HomeContents::Source::bypass_if_possible(pid_t pid, const KnownDigests* known,
                                              const std::function<bool()>& may_open) {
  if (from_file || !holes.empty() || !part || mapping.size() < kLeastBypassedBytes || !may_open())
    return;
  // A known digest was taken from the file.
  is_bypassed = (known != nullptr && known->find(*part)) || user_thread::call(true, [&] {
                  const auto file = MappedFile::open(pid, mapping, inode);
                  return file && reads_like_its_mappings(file->descriptor());
                });
}

bool HomeContents::Source::ends_at(const ForeignMemory& memory, std::uint64_t offset) const {
  std::array<std::byte, kPageSize> page;
  const Status behind = read(memory, offset, page);
  return !behind && behind.error().code == EFAULT;
}

PartDigest HomeContents::digest_of_area(const ForeignMemory& memory, Source& source,
                                        const std::function<bool()>& may_open) const {
  std::optional<PartDigest> known;
  if (source.holes.empty() && source.part)
    known = known_digest(memory.pid(), source.mapping, *source.part, may_open);
  source.bypass_if_possible(memory.pid(), known_, may_open);
  if (known) return *known;
  return digest_pages(source.mapping.size(), [&](std::uint64_t offset, std::span<std::byte> into) {
    return source.read(memory, offset, into);
  });
}

/// The remembered one, or one that is computed to be remembered; nothing for a file whose changes
/// may not show.
std::optional<PartDigest> HomeContents::known_digest(pid_t pid, ForeignRange mapping,
                                                     const FilePart& part,
                                                     const std::function<bool()>& may_open) const {
  if (known_ == nullptr) return std::nullopt;
  return known_->find_or(part, [&] {
    return user_thread::call(true, [&] {
      return may_open() ? learn_digest(*known_, pid, mapping, part) : std::nullopt;
    });
  });
}

PartDigest HomeContents::digest_of_unwritten(const MemoryArea& area,
                                             const ForeignMemory& memory) const {
  Source source{area.range, area.file_offset, area.inode};
  source.part = part_of(area, status_of_file(memory.pid(), area));
  return digest_of_area(memory, source, [] { return true; });
}

// An append or a chmod changes ctime, too, but is no reason to send it again.
bool HomeContents::has_changed(std::uint32_t index, const std::optional<struct stat>& file,
                               const ForeignMemory& memory) {
  Source& source = sources_[index];
  if (!source.part || !file) return false;
  const FilePart now = FilePart::of(*file, source.part->offset, source.part->length);
  if (now == *source.part) return false;
  const PartDigest was{contents_[index].key, contents_[index].size};
  const auto read = [&](std::uint64_t offset, std::span<std::byte> into) {
    return source.read(memory, offset, into);
  };
  if (digest_pages(now.length, read) != was) return true;
  source.part = now;
  return false;
}

bool HomeContents::is_known(const FilePart& part, const Sha256Digest& key) const {
  const auto found = known_ != nullptr ? known_->find(part) : std::nullopt;
  return found && found->key == key;
}

Result<Content> HomeContents::describe_vdso(const MemoryArea& area, const ForeignMemory& memory) {
  DROVER_TRY(vdso_, read_vdso(memory, area.range));
  vdso_index_ = static_cast<std::uint32_t>(contents_.size());
  Content content;
  content.key = sha256(vdso_);
  content.size = content.mapped_size = vdso_.size();
  content.path = area.name;
  content.is_public = 1;
  by_key_.emplace(content.key, vdso_index_);
  contents_.push_back(content);
  sources_.push_back({area.range});
  return content;
}

Result<std::vector<Content>> HomeContents::take_up(
    const std::vector<MemoryArea>& areas, const ForeignMemory& memory, const PageMap& pages,
    const std::function<void(const Content&)>& on_each) {
  std::vector<Content> fresh;
  const std::size_t first = contents_.size();
  LeasedFiles leased(memory.pid(), areas);
  std::optional<FileFacts> file;
  for (const MemoryArea& area : areas) {
    if (area.name == "[vdso]" && vdso_.empty()) {
      DROVER_TRY(fresh.emplace_back(), describe_vdso(area, memory));
    }
    if (!area.file_backed() || area.special() || area.stays_home || is_written_back(area)) continue;
    keep_alive();
    if (!file || !file->are_of(area)) file.emplace(memory.pid(), area);
    // The program may have seen the change: it must not get the old bytes back.
    auto place = find(area);
    for (; place && place->index < first && has_changed(place->index, file->status(), memory);
         place = find(area))
      forget(place->index);
    if (place) continue;
    const auto may_open = [&] { return !leased.may_have(area); };
    const std::optional<FilePart> part = part_of(area, file->status());
    Source source{area.range, area.file_offset, area.inode};
    // First, or each deputy that waits for the digest would have compared the file with its
    // mapping.
    if (part && part->length >= kLeastBypassedBytes)
      known_digest(memory.pid(), area.range, *part, may_open);
    // What smaps has said may be old. But with a known digest all that is read later is checked.
    const bool is_known = part && known_ != nullptr && known_->find(*part);
    const bool is_known_code = is_known && area.unwritten() && (area.protection & PROT_WRITE) == 0;
    // It has been read from the file before, and on an overlay is older than any mapping of it.
    source.from_file = is_known && !is_known_code && !area.shared && may_open();
    if (!is_known_code && !source.from_file) {
      DROVER_TRY(source, Source::of(area, memory, pages, may_open));
    }
    source.part = part;
    Content content = content_of(area, digest_of_area(memory, source, may_open), file->is_public());
    // What looked like the end of the file may be that the process has changed its mapping.
    // Then it is taken up when the process stands still.
    if (content.size < content.mapped_size && !source.ends_at(memory, content.size)) continue;
    add(content, std::move(source));
    if (on_each) on_each(content);
    fresh.push_back(std::move(content));
  }
  return fresh;
}

void HomeContents::add(const Content& content, Source source) {
  const auto index = static_cast<std::uint32_t>(contents_.size());
  contents_.push_back(content);
  by_key_.emplace(content.key, index);
  FileContents& file = by_file_[{content.device, content.inode}];
  enter(file.by_origin[origin_of(source.mapping, content.file_offset)], index);
  if (source.holes.empty()) enter(file.whole, index);
  sources_.push_back(std::move(source));
}

/// It lies within none of the list, and stands in for those that lie within it.
void HomeContents::enter(ByOffset& list, std::uint32_t index) const {
  const auto end_of = [this](std::uint32_t one) {
    return contents_[one].file_offset + contents_[one].mapped_size;
  };
  auto next = list.lower_bound(contents_[index].file_offset);
  while (next != list.end() && end_of(next->second) <= end_of(index)) next = list.erase(next);
  list.emplace_hint(next, contents_[index].file_offset, index);
}

std::optional<HomeContents::Place> HomeContents::find(const MemoryArea& area) const {
  const auto file = by_file_.find({area.device, area.inode});
  if (file == by_file_.end()) return std::nullopt;
  const auto& [whole, by_origin] = file->second;
  const auto own = by_origin.find(origin_of(area.range, area.file_offset));
  const auto place = own != by_origin.end() ? find_in(own->second, area) : std::nullopt;
  return place ? place : find_in(whole, area);
}

std::optional<HomeContents::Place> HomeContents::find_in(const ByOffset& list,
                                                         const MemoryArea& area) const {
  const auto next = list.upper_bound(area.file_offset);
  if (next == list.begin()) return std::nullopt;
  const auto [start, index] = *std::prev(next);
  const Place place{index, area.file_offset - start};
  if (place.offset + area.range.size() > contents_[index].mapped_size) return std::nullopt;
  return place;
}

std::optional<std::uint32_t> HomeContents::index_of(const Sha256Digest& key) const {
  const auto found = by_key_.find(key);
  return found == by_key_.end() ? std::nullopt : std::optional(found->second);
}

Status HomeContents::read(const ForeignMemory& memory, std::uint32_t index, std::uint64_t offset,
                          std::span<std::byte> into) const {
  if (index == vdso_index_ && !vdso_.empty()) {
    std::ranges::copy(ByteView(vdso_).subspan(offset, into.size()), into.begin());
    return {};
  }
  return sources_[index].read(memory, offset, into);
}

Status HomeContents::read_hollow(const ForeignMemory& memory, std::uint32_t index,
                                 std::uint64_t offset, std::span<std::byte> into) const {
  Status got = read(memory, index, offset, into);
  if (got || !sources_[index].from_file) return got;
  Source joined = sources_[index];
  DROVER_TRY(joined.mapping, mapping_now(memory.pid(), index));
  return joined.read(memory, offset, into);
}

/// The one in which a content begins: it may have been split or joined since it was taken up.
Result<ForeignRange> HomeContents::mapping_now(pid_t pid, std::uint32_t index) const {
  const ForeignRange was = sources_[index].mapping;
  const auto as_last_read = [&]() -> std::optional<ForeignRange> {
    for (const MemoryArea& area : overlapping(mappings_, {was.start, was.start + kPageSize}))
      if (area.inode == contents_[index].inode) return area.range;
    return std::nullopt;
  };
  // A link in map_files has the name of its mapping's exact range.
  if (const auto known = as_last_read();
      known && MappedFile::status_of(pid, *known, contents_[index].inode))
    return *known;
  DROVER_TRY(mappings_, read_mappings(pid));
  return as_last_read().value_or(was);
}

std::optional<SettledContent> HomeContents::open_settled(pid_t pid, std::uint32_t index) const {
  const Source& source = sources_[index];
  if (!source.part || source.part->length < kLeastBypassedBytes ||
      (!source.from_file && !source.is_bypassed) || !is_known(*source.part, contents_[index].key))
    return std::nullopt;
  auto file = MappedFile::open(pid, source.mapping, source.inode);
  if (!file) {
    if (const auto mapping = mapping_now(pid, index))
      file = MappedFile::open(pid, *mapping, source.inode);
  }
  if (!file) return std::nullopt;
  SettledContent content(*std::move(file), *source.part);
  return content.is_unchanged() ? std::optional(std::move(content)) : std::nullopt;
}

void HomeContents::forget(std::uint32_t index) {
  const Content& content = contents_[index];
  FileContents& file = by_file_[{content.device, content.inode}];
  const std::uint64_t origin = origin_of(sources_[index].mapping, content.file_offset);
  for (ByOffset* list : {&file.whole, &file.by_origin[origin]}) {
    const auto entry = list->find(content.file_offset);
    if (entry != list->end() && entry->second == index) list->erase(entry);
  }
  if (known_ != nullptr && sources_[index].part) known_->forget(*sources_[index].part);
}

void HomeContents::forget_file(std::uint64_t device, std::uint64_t inode) {
  by_file_.erase({device, inode});
}

std::vector<ForeignRange> HomeContents::holes_now_clean(const std::vector<MemoryArea>& areas,
                                                        const PageMap& pages) const {
  std::vector<ForeignRange> clean;
  for (const MemoryArea& area : areas) {
    const auto place = area.shared ? std::nullopt : find(area);
    if (!place) continue;
    for (const ForeignRange& hole : holes_in(sources_[place->index].holes, area.range)) {
      const ForeignRange part{std::max(hole.start, area.range.start),
                              std::min(hole.end, area.range.end)};
      const auto own = pages.pages_with_own_content(part);
      if (!own) continue;
      ForeignAddress at = part.start;
      for (const ForeignRange& o : *own) {
        if (at < o.start) clean.push_back({at, o.start});
        at = o.end;
      }
      if (at < part.end) clean.push_back({at, part.end});
    }
  }
  return clean;
}

}  // namespace drover

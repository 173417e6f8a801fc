#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include <algorithm>
#include <cstring>

#include "common/keepalive.h"
#include "common/sha256.h"
#include "migrate/image/capture.h"
#include "migrate/image/mapped_file.h"

namespace drover {
namespace {

constexpr std::size_t kContentsPiece = 1 << 20;

/// Anybody may read the file, so its content is no secret between users: it is root's, and
/// world-readable, and still the file that is mapped.
bool is_public(const MemoryArea& area) {
  struct stat st {};
  if (area.deleted || stat(area.name.c_str(), &st) != 0) return false;
  return st.st_uid == 0 && (st.st_mode & S_IROTH) != 0 && S_ISREG(st.st_mode) &&
         st.st_ino == area.inode;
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

/// Which of the files that a process has mapped cannot be opened without breaking a lease. Asks the
/// kernel only when it has to, and once.
class LeasedFiles {
 public:
  LeasedFiles(pid_t pid, const std::vector<MemoryArea>& areas) : pid_(pid) {
    for (const MemoryArea& area : areas)
      if ((area.protection & PROT_EXEC) != 0) code_.insert(area.inode);
  }

  bool may_have(const MemoryArea& area) {
    if (!holds_one_) holds_one_ = holds_file_lease(pid_);
    // Most processes map only their program and libraries, and are spared the slow question.
    if (*holds_one_ || code_.contains(area.inode)) return *holds_one_;
    if (!leased_) leased_ = leased_inodes();
    return leased_->contains(area.inode);
  }

 private:
  pid_t pid_;
  std::set<std::uint64_t> code_;
  std::optional<bool> holds_one_;
  std::optional<std::set<std::uint64_t>> leased_;
};

}  // namespace

Result<HomeContents::Source> HomeContents::Source::of(const MemoryArea& area,
                                                      const ForeignMemory& memory,
                                                      const PageMap& pages,
                                                      const std::function<bool()>& may_open) {
  Source source{area.range, area.file_offset};
  if (area.shared) return source;
  DROVER_TRY(source.holes, pages.pages_with_own_content(area.range));
  if ((source.holes.empty() && (area.protection & PROT_WRITE) == 0) || !may_open()) return source;
  const auto file = MappedFile::open(memory.pid(), area.range);
  std::array<std::byte, kPageSize> first;
  source.from_file = file && file->read(area.file_offset, first) &&
                     (!file->is_on_overlay() || shows_file(area, *file, memory, pages));
  if (source.from_file) source.holes.clear();
  return source;
}

Status HomeContents::Source::read(const ForeignMemory& memory, std::uint64_t offset,
                                  std::span<std::byte> into) const {
  if (from_file) {
    // Not kept open: a process may map more files than we may have descriptors.
    DROVER_TRY(const MappedFile file, MappedFile::open(memory.pid(), mapping));
    return file.read(file_offset + offset, into);
  }
  const ForeignRange range{mapping.start + offset, mapping.start + offset + into.size()};
  std::fill(into.begin(), into.end(), std::byte{0});
  ForeignAddress at = range.start;
  const auto clean_up_to = [&](ForeignAddress end) -> Status {
    if (at < end) {
      DROVER_CHECK(memory.read(at, into.subspan(at - range.start, end - at)));
    }
    return {};
  };
  for (const ForeignRange& hole : holes) {
    if (!hole.overlaps(range)) continue;
    DROVER_CHECK(clean_up_to(std::max(at, std::min(hole.start, range.end))));
    at = std::max(at, std::min(hole.end, range.end));
  }
  return clean_up_to(range.end);
}

bool HomeContents::Source::ends_at(const ForeignMemory& memory, std::uint64_t offset) const {
  std::array<std::byte, kPageSize> page;
  const Status behind = read(memory, offset, page);
  return !behind && behind.error().code == EFAULT;
}

Content HomeContents::describe(const MemoryArea& area, const ForeignMemory& memory,
                               const Source& source) {
  Content content;
  content.device = area.device;
  content.inode = area.inode;
  content.file_offset = area.file_offset;
  content.mapped_size = area.range.size();
  content.path = area.name;
  content.is_public = is_public(area) ? 1 : 0;

  Sha256 sha;
  Bytes piece(kContentsPiece);
  for (ForeignAddress at = area.range.start; at < area.range.end;) {
    std::size_t n = std::min<std::uint64_t>(kContentsPiece, area.range.end - at);
    const std::span<std::byte> into(piece.data(), n);
    if (!source.read(memory, content.size, into)) {
      // The file ends inside the mapping: find the page.
      n = 0;
      while (at + n + kPageSize <= area.range.end && n + kPageSize <= kContentsPiece &&
             source.read(memory, content.size + n, into.subspan(n, kPageSize))) {
        n += kPageSize;
      }
    }
    sha.update({piece.data(), n});
    keep_alive();
    content.size += n;
    if (n < std::min<std::uint64_t>(kContentsPiece, area.range.end - at)) break;
    at = at + n;
  }
  content.key = sha.finish();
  return content;
}

Result<Content> HomeContents::describe_vdso(const MemoryArea& area, const ForeignMemory& memory) {
  DROVER_TRY(vdso_, read_vdso(memory, area.range));
  vdso_index_ = static_cast<std::uint32_t>(contents_.size());
  Content content;
  content.key = digest_of(vdso_);
  content.size = content.mapped_size = vdso_.size();
  content.path = area.name;
  content.is_public = 1;
  contents_.push_back(content);
  sources_.push_back({area.range});
  return content;
}

Result<std::vector<Content>> HomeContents::take_up(const std::vector<MemoryArea>& areas,
                                                   const ForeignMemory& memory,
                                                   const PageMap& pages) {
  std::vector<Content> fresh;
  LeasedFiles leased(memory.pid(), areas);
  for (const MemoryArea& area : areas) {
    if (area.name == "[vdso]" && vdso_.empty()) {
      DROVER_TRY(fresh.emplace_back(), describe_vdso(area, memory));
    }
    if (!area.file_backed() || area.special() || area.stays_home || is_written_back(area)) continue;
    if (find(area)) continue;
    const auto may_open = [&] { return !leased.may_have(area); };
    DROVER_TRY(Source source, Source::of(area, memory, pages, may_open));
    Content content = describe(area, memory, source);
    // What looked like the end of the file may be that the process has changed its mapping.
    // Then it is taken up when the process stands still.
    if (content.size < content.mapped_size && !source.ends_at(memory, content.size)) continue;
    by_file_.emplace(FileId{content.device, content.inode},
                     static_cast<std::uint32_t>(contents_.size()));
    contents_.push_back(content);
    sources_.push_back(std::move(source));
    fresh.push_back(std::move(content));
  }
  return fresh;
}

std::optional<HomeContents::Place> HomeContents::find(const MemoryArea& area) const {
  const auto [begin, end] = by_file_.equal_range(FileId{area.device, area.inode});
  for (auto it = begin; it != end; ++it) {
    const Content& c = contents_[it->second];
    if (area.file_offset < c.file_offset ||
        area.file_offset + area.range.size() > c.file_offset + c.mapped_size) {
      continue;
    }
    const Place place{it->second, area.file_offset - c.file_offset};
    const Source& source = sources_[it->second];
    const bool same_mapping = source.mapping.start + place.offset == area.range.start;
    if (same_mapping || source.holes.empty()) return place;
  }
  return std::nullopt;
}

Status HomeContents::read(const ForeignMemory& memory, std::uint32_t index, std::uint64_t offset,
                          std::span<std::byte> into) const {
  if (index == vdso_index_ && !vdso_.empty()) {
    std::ranges::copy(ByteView(vdso_).subspan(offset, into.size()), into.begin());
    return {};
  }
  return sources_[index].read(memory, offset, into);
}

void HomeContents::forget(std::uint32_t index) {
  std::erase_if(by_file_, [&](const auto& entry) { return entry.second == index; });
}

std::vector<ForeignRange> HomeContents::holes_now_clean(const std::vector<MemoryArea>& areas,
                                                        const PageMap& pages) const {
  std::vector<ForeignRange> clean;
  for (const MemoryArea& area : areas) {
    const auto place = area.shared ? std::nullopt : find(area);
    if (!place) continue;
    for (const ForeignRange& hole : sources_[place->index].holes) {
      if (!area.range.overlaps(hole)) continue;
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

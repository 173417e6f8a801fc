#include "migrate/deputy/files/held_files.h"

#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "common/keepalive.h"
#include "common/process/injection/memory_calls.h"
#include "common/process/limits.h"
#include "migrate/deputy/files/file_writers.h"
#include "migrate/image/area_mapping.h"
#include "migrate/image/content_transfer.h"
#include "migrate/image/mapping_bypass.h"
#include "migrate/image/public_path.h"
#include "remote-syscall/vfork_messages.h"

namespace drover {
namespace {

/// Far from where kernels, loaders and runtimes map, and from what is set aside of forked memory.
constexpr ForeignAddress kHeldFrom(0x4800'0000'0000);
/// Of address space. At homecoming P has each mapping twice, and ours may need another place
/// above kHeldFrom, between those of the program.
constexpr std::uint64_t kMostHeldSpace = std::uint64_t{4} << 40;

std::uint64_t in_whole_pages(std::uint64_t size) {
  return (size + kPageSize - 1) / kPageSize * kPageSize;
}

/// With a page between it and its neighbours, or the kernel might join them.
ForeignAddress first_gap(std::vector<ForeignRange> taken, std::uint64_t size) {
  std::ranges::sort(taken, {}, &ForeignRange::start);
  ForeignAddress at = kHeldFrom;
  for (const ForeignRange& range : taken) {
    if (range.start > at && range.start - at > size) break;
    at = std::max(at, range.end + kPageSize);
  }
  return at;
}

std::uint64_t held_flags(const MappingCall& call) {
  return call.flags & (MAP_TYPE | MAP_NORESERVE);
}

/// Of a duplicate of ours the kernel shows the locks and the lease that belong to the open file
/// description, not those of the process (__show_fd_locks() in its fs/locks.c).
bool description_is_locked(const OwnedFd& duplicate) {
  const auto info = read_proc_file(fmt::format("/proc/self/fdinfo/{}", duplicate.get()));
  return !info || info->find("\nlock:") != std::string::npos;
}

bool may_have_memory_limit(pid_t pid) {
  const auto limits = memory_limits_of(pid);
  return !limits || limits->address_space.soft != Limit::kNone || limits->data.soft != Limit::kNone;
}

Content content_of_file(const OwnedFd& file, const struct stat& status, const MappingCall& call) {
  Content content;
  content.device = Content::kMappedAway;
  content.file_offset = call.offset;
  content.mapped_size = in_whole_pages(call.length);
  std::error_code error;
  content.path = std::filesystem::read_symlink(fmt::format("/proc/self/fd/{}", file.get()), error);
  content.is_public = may_be_read_by_all(status) && is_public_path(content.path) ? 1 : 0;
  return content;
}

}  // namespace

Result<std::optional<std::int64_t>> HeldFiles::map(const HollowThread& thread,
                                                   const MappingCall& call, HomeFiles& files,
                                                   SecureChannel& guest) {
  using Outcome = std::optional<std::int64_t>;
  const HomeFile duplicate = files.duplicate_of_readable(call.fd);
  const OwnedFd& file = duplicate.fd();
  // P's mapping outlasts the program's, and NFS cannot remove the name of a file that is in use.
  // Nor can writers on other machines be searched for. So only libraries.
  if (duplicate.is_remote() && (call.flags & MAP_DENYWRITE) == 0) return Outcome();
  struct stat status {};
  if (!file || !duplicate.read_status(status) || !may_hold(call, file, status)) return Outcome();
  DROVER_TRY(Injection injection, Injection::trapping(thread.thread(), thread.scratch()));
  DROVER_CHECK(tidy(injection));
  bool may_execute = false;
  if (duplicate.is_remote()) injection.wait_without_limit();
  reading_ = true;
  DROVER_TRY(const std::int64_t mapped, map_aside(injection, call, may_execute));
  reading_ = false;
  std::optional<std::uint32_t> index;
  if (mapped >= 0) {
    const ForeignAddress start(static_cast<std::uint64_t>(mapped));
    const ForeignRange place{start, start + in_whole_pages(call.length)};
    if (files.is_still(call.fd, file) && watch_->add(file, status, call)) {
      index = keep({place, held_flags(call), status.st_dev, status.st_ino,
                    content_of_file(file, status, call),
                    place.size() >= kLeastBypassedBytes && !duplicate.is_remote() &&
                        reads_like_its_mappings(file)},
                   status);
    }
    if (!index || held_.at(*index).place != place) unmap_later(place);
  }
  DROVER_CHECK(tidy(injection));
  DROVER_CHECK(injection.end());
  unwatch_unless_held({status.st_dev, status.st_ino});
  // That there is no room may be because of what P has and the program has not.
  if (!index) return mapped < 0 && mapped != -ENOMEM && mapped != -EAGAIN ? mapped : Outcome();
  const Content& content = held_.at(*index).content;
  DROVER_CHECK(
      guest.send(type(FrameType::kMappedContent), ContentOffer{*index, {content}}.encode()));
  const bool is_settled = contents_->is_known(
      FilePart::of(status, content.file_offset, content.mapped_size), content.key);
  return Outcome(*index | (is_settled ? kMappedSettled : 0) |
                 (may_execute ? kMappedMayExecute : 0));
}

bool HeldFiles::may_hold(const MappingCall& call, const OwnedFd& file,
                         const struct stat& status) const {
  if (may_have_memory_limit(memory_->pid())) return false;
  std::uint64_t room = kMostHeldSpace;
  for (const auto& [index, held] : held_) room -= std::min(room, held.place.size());
  if (call.length > room) return false;
  const auto size = static_cast<std::uint64_t>(status.st_size);
  return std::min(call.length, size - std::min(size, call.offset)) <= kMostMappedBytes &&
         !description_is_locked(file);
}

void HeldFiles::unwatch_unless_held(FileNumbers file) {
  const auto is_of_it = [&](const auto& entry) {
    return FileNumbers{entry.second.device, entry.second.inode} == file;
  };
  if (std::ranges::none_of(held_, is_of_it)) watch_->drop(file);
}

/// With the protection that the program asks for, so that the kernel judges that. A loader, known
/// by a flag that means nothing else any more, is about to ask for PROT_EXEC: that is judged as
/// well.
Result<std::int64_t> HeldFiles::map_aside(Injection& injection, const MappingCall& call,
                                          bool& may_execute) const {
  DROVER_TRY(const std::int64_t mapped,
             injection.raw(SYS_mmap,
                           {first_gap(places(), call.length).value(), call.length, call.protection,
                            held_flags(call), static_cast<std::uint64_t>(call.fd), call.offset}));
  const bool is_loader = (call.flags & MAP_DENYWRITE) != 0;
  if (mapped < 0 || (call.protection == PROT_READ && !is_loader)) return mapped;
  const auto protect = [&](std::uint64_t protection) {
    return InjectedCall{
        "mprotect", SYS_mprotect, {static_cast<std::uint64_t>(mapped), call.length, protection}};
  };
  DROVER_TRY(const auto results,
             injection.call_each(
                 *memory_, {protect(PROT_READ | (is_loader ? PROT_EXEC : 0)), protect(PROT_READ)}));
  if (results.back() != 0)
    return Error{static_cast<int>(-results.back()), "mprotect in the process"};
  may_execute = (call.protection & PROT_EXEC) != 0 || (is_loader && results.front() == 0);
  return mapped;
}

/// One that has all that the new one is of, as the loader's first mapping of a library has the
/// others, if it is known without reading that the file has not changed since.
std::optional<std::uint32_t> HeldFiles::find_unchanged(const Held& made,
                                                       const struct stat& status) const {
  for (const auto& [index, held] : held_) {
    const Content &has = held.content, &wanted = made.content;
    if (held.device == made.device && held.inode == made.inode && held.flags == made.flags &&
        has.file_offset <= wanted.file_offset &&
        wanted.file_offset + wanted.mapped_size <= has.file_offset + has.mapped_size &&
        contents_->is_known(FilePart::of(status, has.file_offset, has.mapped_size), has.key)) {
      return index;
    }
  }
  return std::nullopt;
}

/// The number of its content, which may be that of an older one; nothing if there is no room.
std::optional<std::uint32_t> HeldFiles::keep(Held made, const struct stat& status) {
  if (const auto unchanged = find_unchanged(made, status)) return unchanged;
  MemoryArea area;
  area.range = made.place;
  area.file_offset = made.content.file_offset;
  area.inode = made.inode;
  reading_ = true;
  const PartDigest digest = contents_->digest_of_unwritten(area, *memory_);
  reading_ = false;
  made.content.key = digest.key;
  made.content.size = digest.size;
  const auto identity = [](const Held& held) {
    return std::tie(held.device, held.inode, held.flags, held.content.file_offset,
                    held.content.mapped_size, held.content.key);
  };
  for (const auto& [index, held] : held_)
    if (identity(held) == identity(made)) return index;

  auto index = static_cast<std::uint32_t>(contents_->all().size());
  while (has(index)) ++index;
  if (digest.size > kMostMappedBytes || held_.size() == kMostMappedContents ||
      index >= kMaxContents) {
    return std::nullopt;
  }
  drop_pages_later(made.place);
  ++changes_;
  held_.emplace(index, std::move(made));
  return index;
}

bool HeldFiles::allows_stores_to(const struct stat& file) const {
  return !watch_->has({file.st_dev, file.st_ino}) && !may_have_memory_limit(memory_->pid());
}

bool HeldFiles::is_in_the_way_of(const CallRequest& request) const {
  if (of_memory_.may_be_used_by(request)) return true;
  const bool may_pass_descriptors = asks_for_child(request) || request.has(CallFlag::kSendsFds);
  if (may_pass_descriptors && watch_->has_descriptor_to_keep()) return true;
  if (held_.empty()) return false;
  CallArguments a = request.arguments;
  // Pointers are null until they are placed.
  for (const Relocation& pointer : request.relocations)
    if (pointer.where >= Relocation::kArgument) a.at(pointer.where - Relocation::kArgument) = 1;
  return limits_mappings(request.number, a) ||
         (request.has(CallFlag::kLocksDescription) && holds_file_of(static_cast<int>(a[0])));
}

bool HeldFiles::holds_file_of(int fd) const {
  const std::string link = fmt::format("/proc/{}/fd/{}", memory_->pid(), fd);
  return std::ranges::any_of(held_, [&](const auto& entry) {
    return link_leads_to(link, {entry.second.device, entry.second.inode});
  });
}

Status HeldFiles::send_piece(const Frame& frame, SecureChannel& guest) {
  DROVER_TRY(const ContentAsked asked, ContentAsked::decode(frame.payload));
  const auto found = held_.find(asked.index);
  if (found == held_.end() || asked.offset + asked.size > found->second.content.size)
    return malformed("request for content that was not offered");
  const Held& held = found->second;
  // Of a file that has been cut short it is zeros, and the guest finds that it has changed.
  Bytes piece(asked.size);
  if (!held.is_bypassed || !read_bypassing(memory_->pid(), held.place, held.inode,
                                           held.content.file_offset + asked.offset, piece)) {
    DROVER_CHECK(user_thread::call(
        true, [&] { return memory_->read_some(held.place.start + asked.offset, piece); }));
  }
  if (memory_->replaced()) return {};  // it may be of a program that is not its user's to read
  if (asked.offset + asked.size == held.content.size) drop_pages_later(held.place);
  keep_alive();
  return send_content_piece(guest, asked.index, asked.offset, piece);
}

// The target of a hop may name one that its source has given up.
Status HeldFiles::release(const Frame& frame, const LastUse& last_use) {
  DROVER_TRY(const ContentWant unmapped, ContentWant::decode(frame.payload));
  for (const std::uint32_t index : unmapped.indices) {
    const auto gone = held_.extract(index);
    if (!gone) continue;
    ++changes_;
    if (last_use) last_use(gone.mapped().content.key, gone.mapped().filled());
    unmap_later(gone.mapped().place);
    unwatch_unless_held({gone.mapped().device, gone.mapped().inode});
  }
  return {};
}

std::optional<ForeignRange> HeldFiles::place_of(const Sha256Digest& digest) const {
  for (const auto& [index, held] : held_)
    if (held.content.key == digest) return held.filled();
  return std::nullopt;
}

void HeldFiles::for_each(
    const std::function<void(std::uint32_t, const Content&, FileNumbers)>& use) const {
  for (const auto& [index, held] : held_) use(index, held.content, {held.device, held.inode});
}

Status HeldFiles::read(std::uint32_t content, std::uint64_t offset, std::span<std::byte> into) {
  const Held& held = held_.at(content);
  if (held.is_bypassed && read_bypassing(memory_->pid(), held.place, held.inode,
                                         held.content.file_offset + offset, into))
    return {};
  if (offset + into.size() == held.content.size) drop_pages_later(held.place);
  return user_thread::call(true, [&] { return memory_->read(held.place.start + offset, into); });
}

void HeldFiles::unmap_later(ForeignRange place) { tidying_.push_back(call_to_unmap(place)); }

/// They count as P's resident memory.
void HeldFiles::drop_pages_later(ForeignRange place) {
  const auto is_there = [&](const InjectedCall& c) {
    return c.arguments[0] == place.start.value();
  };
  if (std::ranges::none_of(tidying_, is_there))
    tidying_.push_back(call_to_advise(place, MADV_DONTNEED));
}

// Pages stay where the kernel refuses, as after mlockall(2).
Status HeldFiles::tidy(Injection& injection) {
  for (const InjectedCall& call : std::exchange(tidying_, {}))
    DROVER_CHECK(injection.raw(call.number, call.arguments));
  return {};
}

std::vector<ForeignRange> HeldFiles::places() const {
  std::vector<ForeignRange> all;
  for (const auto& [index, held] : held_) all.push_back(held.place);
  for (const InjectedCall& call : tidying_) {
    const ForeignAddress start(call.arguments[0]);
    all.push_back({start, start + call.arguments[1]});
  }
  return all;
}

Status HeldFiles::make_way(Injection& injection, const Layout& layout) {
  DROVER_CHECK(tidy(injection));
  PageSet taken;
  for (auto& [index, held] : held_) {
    const std::uint64_t size = held.place.size();
    const auto behind = std::ranges::partition_point(
        layout.areas, [&, from = held.place.start](const Area& a) { return a.range.end < from; });
    const bool in_the_way = behind != layout.areas.end() && behind->range.start <= held.place.end;
    if (!in_the_way) continue;
    if (taken.empty()) {
      DROVER_TRY(const auto have, read_mappings(memory_->pid()));
      for (const MemoryArea& area : have) taken.add(area.range);
      for (const Area& area : layout.areas) taken.add(area.range);
    }
    const ForeignAddress to = first_gap(taken.ranges(), size);
    taken.add({to, to + size});
    DROVER_CHECK(injection.call(
        "mremap", SYS_mremap,
        {held.place.start.value(), size, size, MREMAP_MAYMOVE | MREMAP_FIXED, to.value()}));
    held.place = {to, to + size};
  }
  return {};
}

Status HeldFiles::map_area(Injection& injection, const Area& area) const {
  const Held& held = held_.at(area.content);
  if (((area.flags & Area::kWasShared) != 0) != ((held.flags & MAP_SHARED) != 0))
    return malformed("layout: a file mapping changed between private and shared");
  const ForeignAddress from = held.place.start + area.content_offset;
  DROVER_CHECK(injection.call(
      call_to_move({from, from + area.range.size()}, area.range.start, MREMAP_DONTUNMAP)));
  MemoryArea copy;
  copy.protection = PROT_READ;
  return change_area(injection, copy, area);
}

Status HeldFiles::release_all(Injection& injection) {
  for (const auto& [index, held] : std::exchange(held_, {})) unmap_later(held.place);
  return tidy(injection);
}

}  // namespace drover

#include "migrate/guest/arrival/mapped_away.h"

#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>

#include <algorithm>
#include <cstring>
#include <utility>

#include "common/keepalive.h"
#include "common/log.h"
#include "common/process/injection/taken_descriptor.h"
#include "common/process/memory/memory_map.h"
#include "migrate/guest/code/random_sites.h"
#include "migrate/guest/code/rseq_sections.h"

namespace drover {
namespace {

/// Asked for and not yet here: enough for a fast link, and no long wait for what comes behind it.
constexpr std::uint64_t kAskedAhead = 1 << 20;

Content vacant_content() {
  Content content;
  content.key = Sha256().finish();
  return content;
}

Result<std::vector<MemoryArea>> mappings_of(const std::string& process) {
  DROVER_TRY(const std::string maps, read_proc_file("/proc/" + process + "/maps"));
  return parse_maps(maps);
}

/// A mapping of the file as /proc/PID/maps shows it, whose device may be another one than that of
/// stat(2). One of ours: the body's threads run, and may change theirs.
Result<MemoryArea> as_mapped(const OwnedFd& file) {
  void* const at = mmap(nullptr, kPageSize, PROT_NONE, MAP_PRIVATE, file.get(), 0);
  if (at == MAP_FAILED) return errno_error("map file content");
  const auto areas = mappings_of("self");
  munmap(at, kPageSize);
  if (!areas) return areas.error();
  for (const MemoryArea& area : *areas)
    if (area.range.contains(ForeignAddress(reinterpret_cast<std::uint64_t>(at)))) return area;
  return unexpected_state("a file mapping is missing from /proc/self/maps");
}

Result<OwnedFd> copy_in_memory(const OwnedFd& file, std::uint64_t size) {
  constexpr std::size_t kCopiedAtOnce = 16 << 20;
  DROVER_TRY(OwnedFd copy, make_memory_file(size));
  for (off_t at = 0; static_cast<std::uint64_t>(at) < size; keep_alive())
    if (sendfile(copy.get(), file.get(), &at, kCopiedAtOnce) <= 0)
      return errno_error("copy file content");
  return seal_memory_file(std::move(copy));
}

}  // namespace

Status MappedAway::on_frame(const Frame& frame) {
  if (frame.type == type(FrameType::kContent)) return on_piece(frame.payload);
  DROVER_TRY(const ContentOffer offer, ContentOffer::decode(frame.payload));
  return on_content(offer);
}

Status MappedAway::on_content(const ContentOffer& offer) {
  if (offer.contents.size() != 1) return malformed("mapped content: malformed message");
  const Content& content = offer.contents.front();
  const std::uint32_t index = offer.first_index;
  const std::vector<Content>& all = hosted_->contents.all;
  const bool is_vacant = index >= all.size() || all[index].mapped_size == 0;
  if (content.device != Content::kMappedAway || content.size > kMostMappedBytes ||
      content.mapped_size == 0 || (!is_vacant && all[index].key != content.key)) {
    return malformed("mapped content: invalid description");
  }
  told_.insert(index);
  if (is_here(index) || is_coming(index)) return {};
  if (coming_.size() == kMostMappedContents) return refusal("too many files offered");
  coming_.emplace(index, Coming{content, ContentReceiver(*store_)});
  return go_on(index, [this](Coming& coming) { return look_for(coming); });
}

// It may have been asked for before a move that has come to nothing.
Status MappedAway::on_piece(ByteView payload) {
  WireReader reader(payload);
  auto head = reader.record<ContentPiece>();
  if (reader.failed()) return malformed("content: malformed message");
  const std::uint32_t index = std::exchange(head.index, 0);
  if (!is_coming(index)) return {};
  Bytes piece(payload.begin(), payload.end());
  std::memcpy(piece.data(), &head, sizeof head);
  return go_on(index, [&](Coming& coming) -> Status {
    if (coming.timed && coming.timed->offset == head.offset) {
      answered_ = coming.timed->when;
      coming.timed.reset();
    }
    DROVER_TRY(const std::uint64_t size, coming.receiver.on_piece(piece));
    coming.taken += size;
    return {};
  });
}

/// After `step` it is here, or given up, or more of it is asked for. If it is given up, whoever is
/// to map it takes the process home.
Status MappedAway::go_on(std::uint32_t index, const std::function<Status(Coming&)>& step) {
  Coming& coming = coming_.at(index);
  const std::uint64_t size = coming.content.size;
  storing_ = true;
  Status stored = step(coming);
  const bool is_whole = stored && coming.taken == size;
  if (is_whole) stored = settle(index, coming);
  storing_ = false;
  if (!stored) log_info("{}: {}", coming.content.path, stored.error().message());
  if (!stored || is_whole) {
    coming_.erase(index);
    return {};
  }
  while (coming.asked < std::min(size, coming.taken + kAskedAhead)) {
    const auto piece = std::min<std::uint64_t>(ContentAsked::kMostSize, size - coming.asked);
    const ContentAsked asked{index, static_cast<std::uint32_t>(piece), coming.asked};
    if (!coming.timed) coming.timed = {coming.asked, std::chrono::steady_clock::now()};
    DROVER_CHECK(home_->send(type(FrameType::kAskContent), encode_record(asked)));
    coming.asked += piece;
  }
  return {};
}

Status MappedAway::look_for(Coming& coming) {
  if (!content_with(coming.content.key)) {
    if (bytes_in_memory_ > kMostMappedBytes || in_memory_.size() > kMostMappedContents)
      return refusal("too much mapped content outside the node's cache");
    coming.receiver.take_own_copies({0, {coming.content}}, [] { return Status{}; });
    DROVER_TRY(const ContentWant want, coming.receiver.on_offer({0, {coming.content}}));
    if (!want.indices.empty()) return {};
  }
  coming.taken = coming.content.size;
  return {};
}

Status MappedAway::settle(std::uint32_t index, Coming& coming) {
  const Content& content = coming.content;
  OwnedFd file;
  if (const auto equal = content_with(content.key)) {
    DROVER_TRY(file, file_like(*equal));
  } else {
    if (!coming.receiver.usable(0))
      return malformed("the content does not match what the home node announced");
    file = std::move(coming.receiver.contents().files.front());
    if (store_->keeps_in_memory(content.key) && in_memory_.insert(content.key).second)
      bytes_in_memory_ += content.size;
  }
  HostedContents& contents = hosted_->contents;
  if (index >= contents.all.size()) {
    contents.all.resize(index + 1, vacant_content());
    contents.files.resize(index + 1);
  }
  contents.all[index] = content;
  contents.files[index] = std::move(file);
  return {};
}

std::optional<std::uint32_t> MappedAway::content_with(const ContentKey& key) const {
  const HostedContents& contents = hosted_->contents;
  for (std::uint32_t index = 0; index < contents.all.size(); ++index)
    if (contents.all[index].key == key && contents.files[index]) return index;
  return std::nullopt;
}

/// What a body maps is known again by its file, so two contents never share one. But one that the
/// body came with and has unmapped, as a worker does with the array of its last batch, is of no
/// more use.
Result<OwnedFd> MappedAway::file_like(std::uint32_t index) {
  OwnedFd& file = hosted_->contents.files[index];
  DROVER_TRY(const auto areas, mappings_of(std::to_string(body_->pid)));
  const bool is_mapped = std::ranges::any_of(areas, [&](const MemoryArea& area) {
    return hosted_->mapped.find(area.device, area.inode) == index;
  });
  if (is_mapped || is_here(index) || !hosted_->mapped.has(index))
    return copy_in_memory(file, hosted_->contents.all[index].size);
  OwnedFd taken = std::move(file);
  vacate(index);
  return taken;
}

void MappedAway::vacate(std::uint32_t index) {
  HostedContents& contents = hosted_->contents;
  hosted_->mapped.remove(index);
  contents.all[index] = vacant_content();
  contents.files[index].reset();
  while (!contents.all.empty() && contents.all.back().mapped_size == 0) {
    contents.all.pop_back();
    contents.files.pop_back();
  }
}

bool MappedAway::is_here(std::uint32_t index) const {
  const HostedContents& contents = hosted_->contents;
  return index < contents.all.size() && contents.all[index].device == Content::kMappedAway &&
         contents.files[index];
}

Result<std::int64_t> MappedAway::map(const TracedThread& thread, std::uint32_t index,
                                     const MappingCall& call) {
  if (!is_here(index)) return try_again("its content has not arrived");
  const OwnedFd& file = hosted_->contents.files[index];
  const std::uint64_t offset = call.offset - hosted_->contents.all[index].file_offset;
  if (body_->emulated_cpus > 0 && (call.protection & PROT_EXEC) != 0 &&
      may_have_rseq_sections({file,
                              hosted_->contents.all[index].key,
                              offset,
                              {ForeignAddress(), ForeignAddress(call.length)}},
                             body_->contents))
    return refusal("it may use restartable sequences, which need the real CPU numbers");
  if (!hosted_->mapped.has(index)) {
    DROVER_TRY(const MemoryArea shown, as_mapped(file));
    hosted_->mapped.add(shown.device, shown.inode, index);
  }
  // To fill it would hold us up.
  const std::uint64_t flags = call.flags & ~std::uint64_t{MAP_POPULATE};
  DROVER_TRY(
      const std::int64_t result,
      map_file(thread, file, {call.address, call.length, call.protection, flags, 0, offset}));
  if (result >= 0 && (call.protection & PROT_EXEC) != 0 && body_->instruction_traps.are_set()) {
    const ForeignAddress start(static_cast<std::uint64_t>(result));
    const MappedCode code{
        file, hosted_->contents.all[index].key, offset, {start, start + call.length}};
    if (const auto sites = find_random_sites(code, body_->contents))
      body_->instruction_traps.add(*body_, *sites);
    else
      body_->instruction_traps.note_unsearched_code();
  }
  return result;
}

// An empty file gives SIGBUS to whoever touches it, as in BodyBuilder::map_what_stays_home.
Result<std::int64_t> MappedAway::map_stand_in(const TracedThread& thread, ForeignRange page) {
  DROVER_TRY(const OwnedFd empty, make_memory_file(0, kNameOfHomeMemory));
  return map_file(
      thread, empty,
      {page.start.value(), page.size(), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED_NOREPLACE});
}

/// `arguments` are those of mmap(2) but for the descriptor.
Result<std::int64_t> MappedAway::map_file(const TracedThread& thread, const OwnedFd& file,
                                          CallArguments arguments) {
  DROVER_TRY(Injection injection, Injection::trapping(thread, body_->scratch));
  DROVER_CHECK(blank_.pass(file));
  const auto fd =
      take_descriptor(injection, body_->memory, body_->scratch.data(), Sandbox::kBlankSocket);
  if (!fd) {
    blank_.socket.reset();  // or the next one that is taken may be this one
    return fd.error();
  }
  arguments[4] = static_cast<std::uint64_t>(*fd);
  DROVER_TRY(const std::int64_t result, injection.raw(SYS_mmap, arguments));
  DROVER_CHECK(injection.raw(SYS_close, {arguments[4]}));
  DROVER_CHECK(injection.end());
  return result;
}

// The body runs meanwhile. But it cannot move a mapping of a file, and what stays where it is for
// all the time is shown (the kernel's filesystems/proc.rst, of "smaps").
std::set<std::uint32_t> MappedAway::find_unmapped() {
  std::set<std::uint32_t> unmapped = told_;
  for (std::uint32_t index = 0; index < hosted_->contents.all.size(); ++index)
    if (is_here(index)) unmapped.insert(index);
  if (unmapped.empty()) return {};
  const auto areas = mappings_of(std::to_string(body_->pid));
  if (!areas || areas->empty()) return {};  // it is ending
  body_->note_file_mappings(*areas);
  for (const MemoryArea& area : *areas)
    if (const auto index = hosted_->mapped.find(area.device, area.inode)) unmapped.erase(*index);
  return unmapped;
}

void MappedAway::release(std::uint32_t index) {
  told_.erase(index);
  coming_.erase(index);
  if (is_here(index)) vacate(index);
}

bool MappedAway::release_if_unmapped(const std::vector<std::uint32_t>& indices) {
  if (!std::ranges::includes(find_unmapped(), indices)) return false;
  for (const std::uint32_t index : indices) release(index);
  return true;
}

Status MappedAway::release_unmapped() {
  const std::set<std::uint32_t> unmapped = find_unmapped();
  if (unmapped.empty()) return {};
  for (const std::uint32_t index : unmapped) release(index);
  return home_->send(type(FrameType::kUnmapped),
                     ContentWant{{unmapped.begin(), unmapped.end()}}.encode());
}

}  // namespace drover

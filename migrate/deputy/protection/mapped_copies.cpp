#include "migrate/deputy/protection/mapped_copies.h"

#include <algorithm>

namespace drover {
namespace {

/// Many a mapping is over by then, and has been pinned instead.
constexpr std::chrono::milliseconds kCopyDelay{100};
constexpr std::chrono::seconds kPauseWithoutRoom{10};

bool is_installed(const Content& content) {
  return content.is_public != 0 &&
         (content.path.starts_with("/usr/") || content.path.starts_with("/opt/") ||
          content.path == "/etc/ld.so.cache" || content.path == "[vdso]");
}

}  // namespace

bool MappedCopies::tend() {
  constexpr std::chrono::milliseconds kLongestTurn{10};
  const auto began = Clock::now();
  if (began < next_look_) return false;
  if (chosen_at_ != process_.held.changes()) choose();
  Status stored = spool_.check_intact();
  for (auto next = wanted_.begin(); stored; stored = stored_ = copy_piece()) {
    if (Clock::now() - began > kLongestTurn) return true;
    if (copying_) continue;
    next = std::find_if(next, wanted_.end(), [&](const auto& one) {
      return !one.second.is_done && one.second.due <= began;
    });
    if (next == wanted_.end()) break;
    copying_ = std::make_unique<Copying>(Copying{next->first, spool_.end()});
  }
  if (!stored) {
    stored_ = stored;
    begin_anew(began + kPauseWithoutRoom);
  }
  next_look_ = began + kCopyDelay;
  return false;
}

std::string MappedCopies::why_lacking() const {
  if (has_missed_change_) return "a file that it has mapped has changed";
  if (!too_large_.empty())
    return "it has mapped " + too_large_ + ", which may change and is too large to copy";
  if (std::ranges::all_of(wanted_, [](const auto& one) { return one.second.is_done; })) return "";
  return stored_ ? "the files that it has mapped are being copied" : stored_.error().message();
}

bool MappedCopies::has(const Sha256Digest& digest) const {
  return wanted_.contains(digest) && wanted_.at(digest).begin && spool_.check_intact();
}

Result<Bytes> MappedCopies::read(const Sha256Digest& digest, std::uint64_t offset,
                                 std::size_t most) const {
  const Wanted& wanted = wanted_.at(digest);
  offset = std::min(offset, wanted.size);
  return spool_.read(wanted.begin.value_or(0) + offset, std::min(most, wanted.size - offset));
}

void MappedCopies::choose() {
  const auto due = chosen_at_ ? Clock::now() + kCopyDelay : Clock::time_point();
  chosen_at_ = process_.held.changes();
  const std::set<FileNumbers> data_files = process_.watch->data_files();
  const auto before = std::exchange(wanted_, {});
  std::uint64_t room_for_data = kMostBytes, room_for_code = kMostCodeBytes;
  too_large_.clear();
  const auto consider = [&](std::uint32_t index, const Content& content, FileNumbers file) {
    if (content.size == 0 || is_installed(content) || wanted_.contains(content.key)) return;
    const bool is_data = data_files.contains(file);
    std::uint64_t& room = is_data ? room_for_data : room_for_code;
    if (content.size > room) {
      if (is_data) too_large_ = content.path;
      return;
    }
    room -= content.size;
    const auto known = before.find(content.key);
    Wanted& wanted = wanted_[content.key];
    wanted = known != before.end() ? known->second : Wanted{index, content.size, due};
    wanted.index = index;
  };
  std::uint32_t index = 0;
  for (const Content& content : process_.contents.all())
    consider(index++, content, {content.device, content.inode});
  process_.held.for_each(consider);
  if (wanted_.empty()) stored_ = {};
  if (copying_ && !wanted_.contains(copying_->digest)) copying_.reset();
  // The spool only grows, and keeps what is no longer mapped.
  if (spool_.size() > 2 * (kMostBytes - room_for_data + kMostCodeBytes)) begin_anew({});
}

// One that cannot be read as it was, though no file has changed, was unmapped before the process
// left.
Status MappedCopies::copy_piece() {
  constexpr std::uint64_t kPieceBytes = 1 << 20;
  Wanted& wanted = wanted_.at(copying_->digest);
  const std::uint64_t offset = spool_.end() - copying_->begin;
  Bytes piece(std::min(kPieceBytes, wanted.size - offset));
  if (read_original(wanted, offset, piece)) {
    DROVER_CHECK(spool_.add(piece));
    copying_->so_far.update(piece);
    if (offset + piece.size() < wanted.size) return {};
  }
  wanted.is_done = true;
  if (copying_->so_far.finish() == copying_->digest)
    wanted.begin = copying_->begin;
  else
    has_missed_change_ = process_.watch->has_changed(FileHolder::Scope::kAll);
  copying_.reset();
  return {};
}

Status MappedCopies::read_original(const Wanted& wanted, std::uint64_t offset,
                                   std::span<std::byte> into) {
  if (process_.held.has(wanted.index)) return process_.held.read(wanted.index, offset, into);
  return process_.contents.read_hollow(process_.memory, wanted.index, offset, into);
}

void MappedCopies::begin_anew(Clock::time_point due) {
  spool_ = Spool(directory_);
  copying_.reset();
  for (auto& [digest, wanted] : wanted_) wanted = {wanted.index, wanted.size, due};
}

}  // namespace drover

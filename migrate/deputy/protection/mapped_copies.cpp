#include "migrate/deputy/protection/mapped_copies.h"

#include <algorithm>
#include <filesystem>

#include "migrate/deputy/protection/pinned_contents.h"

namespace drover {
namespace {

/// Many a mapping is over by then, and has been pinned instead.
constexpr std::chrono::milliseconds kCopyDelay{100};
constexpr std::chrono::seconds kPauseWithoutRoom{10};

bool is_installed(const Content& content) {
  return content.is_public != 0 &&
         (content.path.starts_with("/usr/") || content.path.starts_with("/opt/"));
}

bool is_of_system(const Content& content) {
  return content.is_public != 0 &&
         (content.path.starts_with("/usr/lib") || content.path.starts_with("/usr/share/locale") ||
          content.path == "/etc/ld.so.cache");
}

}  // namespace

bool MappedCopies::tend() {
  constexpr std::chrono::milliseconds kLongestTurn{10};
  const auto began = Clock::now();
  if (began < next_look_) return false;
  if (chosen_at_ != process_.held.changes()) choose();
  renew_shared();
  Status stored = spool_.check_intact();
  for (auto next = wanted_.begin(); stored && !are_all_done_;) {
    if (Clock::now() - began > kLongestTurn) {
      if (!has_all()) return true;
      break;  // the system's can wait, and home's CPUs are scarce just after a move
    }
    next = std::find_if(next, wanted_.end(), [&](const auto& one) {
      return !one.second.is_done && one.second.due <= began;
    });
    if (!copying_ && next == wanted_.end()) break;
    Wanted& wanted = copying_ ? wanted_.at(copying_->digest) : next->second;
    const Status step = copying_ ? copy_piece() : begin_copy(next->first, wanted);
    if (wanted.kind != Kind::kOfSystem) stored_ = step;
    if (wanted.kind == Kind::kOwn) stored = step;
    if (step) continue;
    copying_.reset();
    wanted.due = began + kPauseWithoutRoom;
  }
  if (!stored) {
    stored_ = stored;
    begin_anew(began + kPauseWithoutRoom);
  }
  are_all_done_ = are_all_done_ ||
                  std::ranges::all_of(wanted_, [](const auto& one) { return one.second.is_done; });
  next_look_ = began + kCopyDelay;
  return false;
}

std::string MappedCopies::why_lacking() const {
  if (has_missed_change_) return "a file that it has mapped has changed";
  if (!too_large_.empty())
    return "it has mapped " + too_large_ + ", which may change and is too large to copy";
  if (has_all()) return "";
  return stored_ ? "the files that it has mapped are being copied" : stored_.error().message();
}

bool MappedCopies::has(const Sha256Digest& digest) const {
  if (!wanted_.contains(digest) || !wanted_.at(digest).begin) return false;
  const Wanted& wanted = wanted_.at(digest);
  return wanted.kind == Kind::kOwn ? spool_.check_intact().ok()
                                   : SharedCopy(directory_, digest, wanted.size).renew();
}

Result<Bytes> MappedCopies::read(const Sha256Digest& digest, std::uint64_t offset,
                                 std::size_t most) const {
  const Wanted& wanted = wanted_.at(digest);
  offset = std::min(offset, wanted.size);
  most = std::min(most, wanted.size - offset);
  if (wanted.kind == Kind::kOwn) return spool_.read(wanted.begin.value_or(0) + offset, most);
  return SharedCopy(directory_, digest, wanted.size).read(offset, most);
}

bool MappedCopies::has_all() const {
  return are_all_done_ || std::ranges::all_of(wanted_, [](const auto& one) {
           return one.second.is_done || one.second.kind == Kind::kOfSystem;
         });
}

void MappedCopies::choose() {
  const auto soon = Clock::now() + kCopyDelay;
  const auto due = chosen_at_ ? soon : Clock::time_point();
  chosen_at_ = process_.held.changes();
  const std::set<FileNumbers> data_files = process_.watch->data_files();
  const auto before = std::exchange(wanted_, {});
  are_all_done_ = false;
  std::uint64_t room_for_data = kMostBytes, room_for_code = kMostCodeBytes;
  // Together no more than a sweep leaves.
  std::uint64_t room_for_shared = directory_.bytes_for_contents() / 2;
  std::uint64_t room_for_system = directory_.bytes_for_contents() / 4;
  std::error_code unknown;
  const std::string program =
      std::filesystem::read_symlink("/proc/" + std::to_string(process_.pid) + "/exe", unknown);
  too_large_.clear();
  const auto consider = [&](std::uint32_t index, const Content& content, FileNumbers file) {
    if (content.size == 0 || content.path == "[vdso]" || wanted_.contains(content.key)) return;
    const bool is_data = data_files.contains(file);
    Kind kind = Kind::kOwn;
    std::uint64_t* room = is_data ? &room_for_data : &room_for_code;
    if (is_of_system(content)) {
      kind = Kind::kOfSystem;
      room = &room_for_system;
    } else if (is_installed(content) || (!is_data && content.size > *room)) {
      kind = Kind::kShared;
      room = &room_for_shared;
    }
    if (kind != Kind::kOwn && content.path == program) return;
    if (content.size > *room) {
      if (kind != Kind::kOfSystem) too_large_ = content.path;
      return;
    }
    *room -= content.size;
    const auto known = before.find(content.key);
    Wanted& wanted = wanted_[content.key];
    wanted = known != before.end()
                 ? known->second
                 : Wanted{kind, index, content.size, kind == Kind::kOfSystem ? soon : due};
    wanted.index = index;
  };
  std::uint32_t index = 0;
  for (const Content& content : process_.contents.all())
    consider(index++, content, {content.device, content.inode});
  process_.held.for_each(consider);
  if (has_all()) stored_ = {};
  if (copying_ && !wanted_.contains(copying_->digest)) copying_.reset();
  // The spool only grows, and keeps what is no longer mapped.
  if (spool_.size() > 2 * (kMostBytes - room_for_data + kMostCodeBytes)) begin_anew({});
}

// After a pause, or those who do not fit beside each other would do nothing but copy.
void MappedCopies::renew_shared() {
  const std::uint64_t mark = directory_.sweep_mark();
  if (mark == sweep_mark_ && Clock::now() < renewed_ + PinnedContents::kRenewalPeriod) return;
  sweep_mark_ = mark;
  renewed_ = Clock::now();
  are_all_done_ = false;
  for (auto& [digest, wanted] : wanted_)
    if (wanted.kind != Kind::kOwn && wanted.begin && !has(digest))
      wanted = {wanted.kind, wanted.index, wanted.size, renewed_ + kPauseWithoutRoom};
}

Status MappedCopies::begin_copy(const Sha256Digest& digest, Wanted& wanted) {
  constexpr std::uint64_t kAmpleBytes = 1 << 30;
  if (wanted.kind == Kind::kOwn) {
    copying_ = std::make_unique<Copying>(Copying{digest, spool_.end()});
    return {};
  }
  auto shared = std::make_unique<SharedCopy>(directory_, digest, wanted.size);
  if (shared->renew()) {
    wanted.is_done = true;
    wanted.begin = 0;
    return {};
  }
  if (wanted.kind == Kind::kOfSystem) DROVER_CHECK(directory_.check_free(kAmpleBytes));
  DROVER_TRY(const bool is_ours, shared->begin());
  if (is_ours)
    copying_ = std::make_unique<Copying>(Copying{digest, 0, std::move(shared)});
  else
    wanted.due = Clock::now() + kCopyDelay;
  return {};
}

// One that cannot be read as it was, though no file has changed, was unmapped before the process
// left.
Status MappedCopies::copy_piece() {
  constexpr std::uint64_t kPieceBytes = 1 << 20;
  Wanted& wanted = wanted_.at(copying_->digest);
  const std::uint64_t offset = copying_->copied;
  Bytes piece(std::min(kPieceBytes, wanted.size - offset));
  std::optional<SettledContent>& settled = copying_->settled;
  if (offset == 0 && !process_.held.has(wanted.index))
    settled = process_.contents.open_settled(process_.pid, wanted.index);
  if (settled ? settled->read(offset, piece) : read_original(wanted, offset, piece)) {
    if (!settled) copying_->so_far.update(piece);
    copying_->copied += piece.size();
    DROVER_CHECK(copying_->shared ? copying_->shared->write(offset, std::move(piece))
                                  : spool_.add(piece));
    if (copying_->copied < wanted.size) return {};
  }
  // It may only have lost a name. The next copy is hashed, and tells.
  if (settled && !settled->is_unchanged()) {
    copying_.reset();
    return {};
  }
  if (settled ? copying_->copied == wanted.size : copying_->so_far.finish() == copying_->digest) {
    if (copying_->shared) DROVER_CHECK(copying_->shared->finish());
    wanted.begin = copying_->begin;
  } else {
    has_missed_change_ = process_.watch->has_changed(FileHolder::Scope::kAll);
  }
  wanted.is_done = true;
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
  are_all_done_ = false;
  copying_.reset();
  for (auto& [digest, wanted] : wanted_)
    if (wanted.kind == Kind::kOwn) wanted = {wanted.kind, wanted.index, wanted.size, due};
}

}  // namespace drover

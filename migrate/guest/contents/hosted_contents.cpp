#include "migrate/guest/contents/hosted_contents.h"

#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <thread>
#include <utility>

#include "common/keepalive.h"
#include "common/log.h"
#include "migrate/contentd/system_files.h"
#include "migrate/image/content_transfer.h"

namespace drover {
namespace {

constexpr std::uint64_t kWorthWaiting = 256 << 10;

Sharing sharing_of(const Content& content) {
  return content.is_public != 0 ? Sharing::kPublic : Sharing::kPrivate;
}

Result<std::pair<std::uint64_t, std::uint64_t>> inode_of(const OwnedFd& file) {
  struct stat st {};
  if (fstat(file.get(), &st) != 0) return errno_error("stat file content");
  return std::pair<std::uint64_t, std::uint64_t>(st.st_dev, st.st_ino);
}

Result<OwnedFd> private_copy(const OwnedFd& file, std::uint64_t size) {
  DROVER_TRY(OwnedFd copy, make_memory_file(size));
  off_t at = 0;
  while (static_cast<std::uint64_t>(at) < size) {
    const ssize_t n = sendfile(copy.get(), file.get(), &at, size - static_cast<std::uint64_t>(at));
    if (n < 0) return errno_error("copy file content");
    if (n == 0) return malformed("file content is truncated");
  }
  return seal_memory_file(std::move(copy));
}

}  // namespace

Status read_hosted_content(const OwnedFd& file, std::uint64_t offset, std::span<std::byte> into) {
  std::fill(into.begin(), into.end(), std::byte{0});
  if (!file) return {};
  const ssize_t n = pread(file.get(), into.data(), into.size(), static_cast<off_t>(offset));
  if (n != static_cast<ssize_t>(into.size())) return errno_error("read file content");
  return {};
}

void ContentReceiver::withdraw(std::uint32_t first) {
  for (; contents_.all.size() > first; contents_.all.pop_back(), contents_.files.pop_back()) {
    if (const auto inode = inode_of(contents_.files.back())) inodes_.erase(*inode);
  }
  incoming_.erase(incoming_.lower_bound(first), incoming_.end());
}

Result<ContentWant> ContentReceiver::on_offer(const ContentOffer& offer) {
  if (offer.first_index != contents_.all.size()) {
    return malformed("content offered out of order");
  }
  if (offer.contents.size() > kMaxContents - contents_.all.size()) {
    return refusal("too many files offered");
  }
  ContentWant want;
  for (const Content& content : offer.contents) {
    const auto index = static_cast<std::uint32_t>(contents_.all.size());
    DROVER_TRY(OwnedFd file, at_hand(content));
    keep_alive();
    contents_.all.push_back(content);
    contents_.files.push_back(std::move(file));
    if (contents_.files.back()) continue;
    DROVER_TRY(auto filling, store_->fill(sharing_of(content), content.key, content.size));
    incoming_.emplace(index, Incoming{std::move(filling)});
    if (content.size == 0) {
      DROVER_CHECK(finish(index));
    } else {
      want.indices.push_back(index);
    }
  }
  return want;
}

// Who has a claim never waits, so no two wait for each other; and as all begin with the largest
// content, the first to claim that has all.
void ContentReceiver::await_others(const ContentOffer& offer, const MayWait& may_wait) {
  constexpr std::chrono::milliseconds kPause{20};
  std::vector<const Content*> large;
  for (const Content& content : offer.contents)
    if (content.size >= kWorthWaiting) large.push_back(&content);
  std::ranges::stable_sort(large, std::greater{}, &Content::size);
  bool has_claim = false;
  for (auto next = large.begin(); next != large.end();) {
    keep_alive();
    const Claim claim = store_->claim(sharing_of(**next), (*next)->key);
    if (claim == Claim::kOurs) has_claim = true;
    if (claim == Claim::kAnothers && !has_claim && may_wait())
      std::this_thread::sleep_for(kPause);
    else
      ++next;
  }
}

void ContentReceiver::take_own_copies(const ContentOffer& offer, const MayWait& may_wait) {
  for (const Content& content : offer.contents) {
    if (content.size == 0 || !is_system_path(content.path) || compared_.contains(content.key))
      continue;
    if (compared_.size() == kMaxContents || !may_wait()) return;
    compared_.insert(content.key);
    if (const auto found = store_->find(sharing_of(content), content.key); found && !*found)
      take_own_copy(*store_, sharing_of(content), content.key,
                    {content.path, content.file_offset, content.size});
  }
}

Status ContentReceiver::borrow(const ContentOffer& offer, DialLender& dial,
                               const MayWait& may_wait) {
  constexpr std::uint64_t kWorthDialling = 16 << 20;
  constexpr std::uint64_t kHomesBytesPerMillisecond = 64 << 10;
  constexpr std::chrono::milliseconds kToConnect{500}, kMostGrace{4000}, kPause{100};
  std::vector<const Content*> lacking;
  std::uint64_t bytes = 0;
  for (const Content& content : offer.contents) {
    if (content.size < kWorthWaiting) continue;
    DROVER_TRY(const auto found, store_->find(sharing_of(content), content.key));
    if (found) continue;
    lacking.push_back(&content);
    bytes += content.size;
  }
  if (bytes < kWorthDialling || !may_wait()) return {};
  // A lender that is busy, or has yet to get its own offer, is given about what home would need.
  const auto grace =
      std::min(std::chrono::milliseconds(bytes / kHomesBytesPerMillisecond), kMostGrace);
  const auto due = std::chrono::steady_clock::now() + grace;
  DROVER_TRY(SecureChannel lender, std::exchange(dial, {})(kToConnect + grace));
  for (auto next = lacking.begin(); next != lacking.end();) {
    keep_alive();
    DROVER_TRY(const bool got, borrow_content(lender, {(*next)->key, (*next)->is_public},
                                              (*next)->size, *store_, may_wait));
    if (got || std::chrono::steady_clock::now() > due)
      ++next;
    else
      std::this_thread::sleep_for(kPause);
  }
  return lender.close();
}

// What a body maps is known again by its file, so two contents of an image never share one, even
// if they are equal.
Result<OwnedFd> ContentReceiver::at_hand(const Content& content) {
  DROVER_TRY(auto found, store_->find(sharing_of(content), content.key));
  if (!found) return OwnedFd();
  DROVER_TRY(const auto inode, inode_of(*found));
  if (!inodes_.insert(inode).second) return OwnedFd();
  return *std::move(found);
}

Result<std::uint64_t> ContentReceiver::on_piece(ByteView payload) {
  DROVER_TRY(const ReceivedPiece piece, parse_content_piece(contents_.all, payload));
  const auto found = incoming_.find(piece.index);
  if (found == incoming_.end()) return malformed("content: data received for a complete file");
  const std::uint64_t size = contents_.all[piece.index].size;
  Incoming& incoming = found->second;
  if (piece.offset != incoming.taken || piece.data.empty()) {
    return malformed("content: data out of order");
  }
  DROVER_CHECK(incoming.filling->write(piece.offset, piece.data));
  incoming.taken += piece.data.size();
  if (incoming.taken == size) DROVER_CHECK(finish(piece.index));
  return piece.data.size();
}

Status ContentReceiver::finish(std::uint32_t index) {
  const auto found = incoming_.find(index);
  auto file = found->second.filling->finish();
  incoming_.erase(found);
  if (!file && file.error().code == EBADMSG) {
    log_info("{} changed while it was being sent", contents_.all[index].path);
    return {};
  }
  if (!file) return file.error();
  DROVER_TRY(const auto inode, inode_of(*file));
  if (!inodes_.insert(inode).second) {
    // The cache has given the file of an equal one.
    DROVER_TRY(file, private_copy(*file, contents_.all[index].size));
  }
  contents_.files[index] = *std::move(file);
  return {};
}

bool ContentReceiver::usable(std::uint32_t index) const {
  return index < contents_.files.size() && static_cast<bool>(contents_.files[index]);
}

}  // namespace drover

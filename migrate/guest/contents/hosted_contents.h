// The contents of file mappings at the remote end: taken from the node's cache where it has them,
// and else from whoever sends the image.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "migrate/contentd/content_store.h"
#include "migrate/contentd/lending.h"
#include "migrate/image/image.h"

namespace drover {

/// The contents of an image, by index, and the immutable files that hold them.
struct HostedContents {
  std::vector<Content> all;
  std::vector<OwnedFd> files;
};

/// Zeros for one that never came: the other side finds that they are not the content either.
Status read_hosted_content(const OwnedFd& file, std::uint64_t offset, std::span<std::byte> into);

class ContentReceiver {
 public:
  /// `store` outlives this.
  explicit ContentReceiver(ContentStore& store) : store_(&store) {}

  /// Takes up an offer, whose indices go on where the last one's ended; the answer says what is
  /// to be sent.
  Result<ContentWant> on_offer(const ContentOffer& offer);
  /// Forgets those from `first` on, which are about to be offered anew.
  void withdraw(std::uint32_t first);
  /// To be called before `on_offer`, so that bodies that arrive together share one transfer: waits
  /// for those of the contents that are on their way for another one.
  void await_others(const ContentOffer& offer, const MayWait& may_wait);
  /// Between the two: takes what the store lacks from the node's own files, where they are equal.
  void take_own_copies(const ContentOffer& offer, const MayWait& may_wait);
  /// After that: takes the large ones that the store lacks from another node, as far as that
  /// has them. After an error, too, the rest is wanted from the sender. A ticket is good for one
  /// connection, so `dial` is empty once it has been used.
  using DialLender = std::function<Result<SecureChannel>(std::chrono::milliseconds patience)>;
  Status borrow(const ContentOffer& offer, DialLender& dial, const MayWait& may_wait);
  /// A piece of what is wanted. Gives its size.
  Result<std::uint64_t> on_piece(ByteView payload);
  /// Whether the content is here, whole and verified. One that changed while it was being sent
  /// is not; home offers it again.
  bool usable(std::uint32_t index) const;

  HostedContents& contents() { return contents_; }

 private:
  struct Incoming {
    std::unique_ptr<Filling> filling;
    std::uint64_t taken = 0;
  };

  /// Invalid if it is not.
  Result<OwnedFd> at_hand(const Content& content);
  Status finish(std::uint32_t index);

  ContentStore* store_;
  HostedContents contents_;
  std::map<std::uint32_t, Incoming> incoming_;
  std::set<std::pair<std::uint64_t, std::uint64_t>> inodes_;  // of the files given out
  std::set<ContentKey> compared_;  // with the node's own files, which is not to be repeated
};

}  // namespace drover

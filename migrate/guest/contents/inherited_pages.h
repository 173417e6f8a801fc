// Pages that forked processes have in common: the first to arrive leaves a copy with the node's
// cache, and the others take it (docs/protocol.md, "What home sends only once").
#pragma once

#include <chrono>
#include <memory>
#include <optional>

#include "common/net/frame.h"
#include "migrate/contentd/content_store.h"
#include "migrate/image/pre_copy_messages.h"

namespace drover {

class InheritedPages {
 public:
  /// `store` outlives this.
  explicit InheritedPages(ContentStore& store) : store_(&store) {}

  /// The kPages that home need not send, or nothing if it has to.
  std::optional<Frame> on_offer(const PagesOffer& offer);
  /// Home has sent these.
  void note(ForeignAddress at, ByteView pages);
  /// It has sent all of its last offer, but for zeros.
  void end_offer();

 private:
  void await_others(const ContentKey& key);

  ContentStore* store_;
  ForeignRange wanted_;
  std::unique_ptr<Filling> filling_;  // of those
  /// Not after one has taken too long, or the cache is full.
  bool shares_ = true;
};

}  // namespace drover

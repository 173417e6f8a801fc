// The copy of a family's base in the spool. One deputy writes it, and the stored images of all
// siblings refer to it. It is removed by the last of them that lets go of it.
#pragma once

#include "migrate/deputy/protection/spool.h"
#include "migrate/image/page_index.h"

namespace drover {

class SpooledBase {
 public:
  /// An empty one. It is named after `parent`, and spared from eviction with that.
  SpooledBase(const SpoolDirectory& directory, pid_t parent)
      : directory_(directory.for_process(parent)) {}
  SpooledBase(const SpooledBase&) = delete;
  SpooledBase& operator=(const SpooledBase&) = delete;

  /// Becomes the one that `share` has described. Fails if that is gone.
  Status open(ByteView description);
  bool has(ForeignRange pages) const { return index_.offset_of(pages).has_value(); }
  bool can_add(ForeignRange pages) const { return !is_shared_ && index_.can_append(pages); }
  Status add(ForeignAddress at, ByteView pages);
  /// Ends the additions. The description has the key.
  Result<Bytes> share();

  Result<Bytes> read(ForeignRange pages) const;
  Status check_intact() const { return spool_.check_intact(); }
  OwnedFd hold() const { return directory_.hold(); }

 private:
  SpoolDirectory directory_;
  Spool spool_{directory_};
  PageIndex index_;
  bool is_shared_ = false;
};

}  // namespace drover

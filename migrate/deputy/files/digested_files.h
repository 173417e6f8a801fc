// Settled files are those whose digests may be remembered (migrate/image/known_digests.h).
#pragma once

#include <functional>

#include "migrate/image/known_digests.h"
#include "remote-syscall/home/ahead/settled_files.h"

namespace drover {

class DigestedFiles final : public SettledFiles {
 public:
  /// `known` outlives this.
  explicit DigestedFiles(const KnownDigests& known) : known_(known) {}

  /// Has that called for each digest that is given.
  using OnDigest =
      std::function<void(const Sha256Digest&, const OwnedFd& file, std::uint64_t size)>;
  void on_digest(OnDigest call) { on_digest_ = std::move(call); }

  bool is_settled(const OwnedFd& file, const struct stat& status, std::uint64_t offset,
                  std::uint64_t size) const override {
    return known_.watch(file, FilePart::of(status, offset, size));
  }
  std::optional<Sha256Digest> digest(const OwnedFd& file, const struct stat& status,
                                     std::uint64_t size, std::uint64_t& bytes_read) const override;

 private:
  const KnownDigests& known_;
  OnDigest on_digest_ = [](const Sha256Digest&, const OwnedFd&, std::uint64_t) {};
};

}  // namespace drover

// Tells whether two pages are equal, several times as fast as SHA-256: by GMAC with a fixed IV.
// That is a universal hash, so under a random key two pages collide with a probability of 2^-120,
// whoever has chosen them (NIST SP 800-38D, 6.4; McGrew and Viega, "The Security and Performance
// of the Galois/Counter Mode of Operation", lemma 2). So key and tags have to stay secret.
#pragma once

#include <array>
#include <memory>

#include "common/result.h"
#include "common/wire.h"

struct evp_cipher_ctx_st;

namespace drover {

class PageTagger {
 public:
  using Key = std::array<std::byte, 16>;
  using Tag = std::array<std::byte, 16>;

  explicit PageTagger(const Key& key);
  Result<Tag> tag_of(ByteView page);

 private:
  std::unique_ptr<evp_cipher_ctx_st, void (*)(evp_cipher_ctx_st*)> cipher_;
  bool has_key_ = false;
};

}  // namespace drover

#include "migrate/image/page_tagger.h"

#include <openssl/evp.h>

namespace drover {

PageTagger::PageTagger(const Key& key) : cipher_(EVP_CIPHER_CTX_new(), EVP_CIPHER_CTX_free) {
  has_key_ = cipher_ &&
             EVP_EncryptInit_ex(cipher_.get(), EVP_aes_128_gcm(), nullptr,
                                reinterpret_cast<const unsigned char*>(key.data()), nullptr) == 1;
}

Result<PageTagger::Tag> PageTagger::tag_of(ByteView page) {
  constexpr std::array<unsigned char, 12> kIv{};
  Tag tag{};
  int size = 0;
  if (has_key_ && EVP_EncryptInit_ex(cipher_.get(), nullptr, nullptr, nullptr, kIv.data()) == 1 &&
      EVP_EncryptUpdate(cipher_.get(), nullptr, &size,
                        reinterpret_cast<const unsigned char*>(page.data()),
                        static_cast<int>(page.size())) == 1 &&
      EVP_EncryptFinal_ex(cipher_.get(), reinterpret_cast<unsigned char*>(tag.data()), &size) ==
          1 &&
      EVP_CIPHER_CTX_ctrl(cipher_.get(), EVP_CTRL_AEAD_GET_TAG, sizeof tag, tag.data()) == 1)
    return tag;
  return unexpected_state("cannot hash a page");
}

}  // namespace drover

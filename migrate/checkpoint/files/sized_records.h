// Protobuf records that each follow their size of 32 bits, as in CRIU's images and in change logs.
#pragma once

#include <google/protobuf/message_lite.h>

#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

namespace drover::checkpoint {

inline std::string record_text(const google::protobuf::MessageLite& record) {
  const auto size = static_cast<std::uint32_t>(record.ByteSizeLong());
  return std::string(reinterpret_cast<const char*>(&size), sizeof size) +
         record.SerializeAsString();
}

/// Takes one from the beginning of `text`.
inline bool take_record(std::string_view& text, google::protobuf::MessageLite& record) {
  std::uint32_t size = 0;
  if (text.size() < sizeof size) return false;
  std::memcpy(&size, text.data(), sizeof size);
  text.remove_prefix(sizeof size);
  if (size > text.size() || !record.ParseFromArray(text.data(), static_cast<int>(size)))
    return false;
  text.remove_prefix(size);
  return true;
}

}  // namespace drover::checkpoint

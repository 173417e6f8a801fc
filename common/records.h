// Structures in a buffer, which may be too short for them and need not be aligned.
#pragma once

#include <cstring>
#include <optional>

#include "common/wire.h"

namespace drover {

template <typename T>
std::optional<T> record_at(ByteView bytes, std::uint64_t offset = 0) {
  T record;
  if (offset > bytes.size() || bytes.size() - offset < sizeof record) return std::nullopt;
  std::memcpy(&record, bytes.data() + offset, sizeof record);
  return record;
}

/// Has `change` change the structure at the front of `data`, if there is a whole one.
template <class T, class Change>
void change_record(std::span<std::byte> data, Change change) {
  std::optional<T> record = record_at<T>(data);
  if (!record) return;
  change(*record);
  std::memcpy(data.data(), &*record, sizeof(T));
}

}  // namespace drover

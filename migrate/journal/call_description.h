// What the journal says about a request besides its digest. An exact replay compares only digests.
// A rerun also has to know what each call did, and to which descriptor.
#pragma once

#include <string>

#include "common/wire.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

struct CallDescription {
  /// The number of a system call, or the negated FrameType of another request.
  std::int32_t number = 0;
  CallArguments arguments{};         ///< as in a CallRequest, so without addresses
  std::uint64_t written_bytes = 0;   ///< that a write(2) or writev(2) has offered
  std::uint64_t written_digest = 0;  ///< digest_of_written() of those
  std::string path = {};             ///< of an open(2) or openat(2) for reading

  static CallDescription of(const CallRequest& request);
  Bytes encode() const;
  static Result<CallDescription> decode(ByteView data);
};

/// Whether it is write(2) or writev(2).
bool writes_to_stream(int number);
/// The bytes that such a call offers, as far as they could be read.
Bytes bytes_written_by(const CallRequest& request);
/// XXH3, except that eight bytes stand for themselves: they may be the count of an eventfd(2).
std::uint64_t digest_of_written(ByteView bytes);

/// The flags of an open(2) or openat(2) that neither creates nor changes a file.
std::optional<int> flags_of_reading_open(int number, const CallArguments& arguments);
/// The path that an argument points to; empty if there is none.
std::string path_argument(const CallRequest& request, std::uint32_t index);

}  // namespace drover

// Pages of memory on a data channel.
//
// They are compressed while the link is what holds them up: as long as the socket has enough to
// send for the time that this takes. The payload of such a kPages is a zstd frame (RFC 8878) that
// states its size, and its address has kCompressedPages added.
#pragma once

#include <functional>

#include "common/net/secure_channel.h"
#include "common/process/foreign_memory.h"
#include "common/process/page_map.h"
#include "migrate/image/image.h"

namespace drover {

/// Called again and again during long work, so that others hear that it goes on.
using SignOfLife = std::function<Status()>;

inline constexpr std::uint64_t kCompressedPages = 1;

enum class ZeroPages : bool {
  kCompressed,
  /// Those of private anonymous memory, which a new body has anyway. Only when leaving home: P
  /// keeps some pages, and would never learn that the body has cleared one.
  kLeftOut,
};

/// Sends the pages of these areas that hold content of the process's own, and all of `also`.
/// Gives the bytes of memory sent, before compression.
using ReadPages = std::function<Status(ForeignAddress, std::span<std::byte>)>;
Result<std::uint64_t> send_pages(SecureChannel& channel, const ReadPages& read,
                                 const PageMap& pages, const std::vector<Area>& areas,
                                 ZeroPages zeros, const std::vector<ForeignRange>& also = {},
                                 const SignOfLife& alive = {});

/// Why an image could not be sent to a guest. One that gives up says why and hangs up, which is all
/// that the sender notices.
Error why_not_sent(SecureChannel& guest, const Error& noticed);

/// The bytes of memory that a kPages frame claims to hold.
std::uint64_t size_of_pages(ByteView frame);

/// Has the pages of one kPages frame written. `allowed` is where pages may go: the areas of the
/// layout; anything else is refused.
using WritePages = std::function<Status(ForeignAddress, ByteView)>;
Result<std::uint64_t> receive_pages(const WritePages& write, const std::vector<Area>& allowed,
                                    ByteView frame);
Result<std::uint64_t> receive_pages(const ForeignMemory& memory, const std::vector<Area>& allowed,
                                    ByteView frame);

}  // namespace drover

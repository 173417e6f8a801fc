// What a replay is compared by. A digest is XXH3 of 64 bits, which is the same in all versions of
// xxHash from 0.8 on (xxhash.h). It guards against chance only: the node that has recorded a
// journal could have done with the process as it liked.
#pragma once

#include "migrate/journal/messages.h"
#include "remote-syscall/table/marshal.h"

namespace drover {

/// The entry for a frame that is_request(). It has the id of the thread, or of its child.
JournalEntry entry_of_request(std::uint16_t frame_type, ByteView head, ByteView body);

/// The request of a kCall that is being sent.
Result<CallRequest> request_in_frame(ByteView head, ByteView body);

/// As in the entry of its kCall.
std::uint64_t digest_of_request(const CallRequest& request);

/// Of all that home would learn of a call, and so without the addresses of its buffers. It is that
/// of its request, if it is sent. `room` saves allocations.
std::uint64_t digest_of_call(const ForeignMemory& memory, const HeldCall& call, CallRequest& room);

/// Nothing unless the call, which has that digest, is a reading (subject_of_reading()).
std::optional<std::uint64_t> key_of_reading(const Body& body, const HeldCall& call,
                                            std::uint64_t digest);

}  // namespace drover

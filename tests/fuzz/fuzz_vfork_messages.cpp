// The messages about a child of vfork(2). The first byte chooses the message.
#include <algorithm>
#include <cstdlib>

#include "remote-syscall/vfork_messages.h"

using namespace drover;

namespace {

/// What was accepted is `head` and `data` again.
void check_same(ByteView input, Bytes head, ByteView data = {}) {
  head.insert(head.end(), data.begin(), data.end());
  if (!std::ranges::equal(head, input)) std::abort();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size == 0) return 0;
  // Signal actions are any bytes, and would be most of an input.
  Bytes input(data[0] % 3 == 0 ? 0 : sizeof(std::int32_t) + sizeof(ChildActions));
  const auto* const rest = reinterpret_cast<const std::byte*>(data);
  input.insert(input.end(), rest + 1, rest + size);
  if (data[0] % 3 == 0) {
    if (const auto m = ChildReply::decode(input))
      check_same(input, m->encode_head(), m->reply.data);
  } else if (data[0] % 3 == 1) {
    if (const auto m = ChildState::decode(input)) check_same(input, m->encode());
  } else if (const auto m = ChildCall::decode(input)) {
    check_same(input, ChildCall::encode_head(m->pid, m->actions, m->request), m->request.data);
    static_cast<void>(is_executed_by_child(m->request.number, m->request.arguments));
  }
  return 0;
}

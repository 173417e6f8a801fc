#include "migrate/journal/call_description.h"

#include <fcntl.h>
#include <sys/syscall.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <algorithm>
#include <climits>
#include <cstring>

#include "common/records.h"

namespace drover {
namespace {

ByteView pointed_to(const CallRequest& request, std::uint32_t where, std::uint64_t size) {
  const auto at = request.target_of(where);
  if (!at || *at > request.data.size()) return {};
  return ByteView(request.data).subspan(*at, std::min(size, request.data.size() - *at));
}

}  // namespace

CallDescription CallDescription::of(const CallRequest& request) {
  CallDescription described{request.number, request.arguments};
  if (writes_to_stream(request.number)) {
    const Bytes gathered = request.number == SYS_writev ? bytes_written_by(request) : Bytes();
    const ByteView bytes =
        request.number == SYS_writev
            ? ByteView(gathered)
            : pointed_to(request, Relocation::kArgument + 1, request.arguments[2]);
    described.written_bytes = bytes.size();
    described.written_digest = digest_of_written(bytes);
  }
  if (flags_of_reading_open(request.number, request.arguments))
    described.path = path_argument(request, request.number == SYS_openat ? 1 : 0);
  return described;
}

Bytes CallDescription::encode() const {
  WireWriter writer;
  writer.number(number);
  writer.record(arguments);
  writer.number(written_bytes);
  writer.number(written_digest);
  writer.text(path);
  return writer.take();
}

Result<CallDescription> CallDescription::decode(ByteView data) {
  WireReader reader(data);
  CallDescription described{reader.number<std::int32_t>(), reader.record<CallArguments>(),
                            reader.number<std::uint64_t>(), reader.number<std::uint64_t>(),
                            reader.text(PATH_MAX)};
  DROVER_CHECK(reader.finish("journal: description of a call"));
  if (described.written_bytes > kMaxCallBytes) return malformed("journal: impossible write");
  return described;
}

bool writes_to_stream(int number) { return number == SYS_write || number == SYS_writev; }

Bytes bytes_written_by(const CallRequest& request) {
  constexpr std::uint32_t kIovecBytes = 16, kLengthInIovec = 8;
  Bytes bytes;
  const auto append = [&](std::uint32_t where, std::uint64_t size) {
    bytes.append_range(pointed_to(request, where, size));
  };
  const auto array = request.target_of(Relocation::kArgument + 1);
  if (request.number == SYS_write) append(Relocation::kArgument + 1, request.arguments[2]);
  if (request.number != SYS_writev || !array) return bytes;
  for (std::uint32_t i = 0; i < std::min<std::uint64_t>(request.arguments[2], IOV_MAX); ++i) {
    const std::uint32_t at = *array + i * kIovecBytes;
    append(at, record_at<std::uint64_t>(request.data, at + kLengthInIovec).value_or(0));
  }
  return bytes;
}

std::uint64_t digest_of_written(ByteView bytes) {
  if (bytes.size() == sizeof(std::uint64_t)) return *record_at<std::uint64_t>(bytes);
  return XXH3_64bits(bytes.data(), bytes.size());
}

std::optional<int> flags_of_reading_open(int number, const CallArguments& arguments) {
  if (number != SYS_open && number != SYS_openat) return std::nullopt;
  const auto flags = static_cast<int>(arguments[number == SYS_openat ? 2 : 1]);
  if ((flags & (O_ACCMODE | O_CREAT | O_TRUNC)) != O_RDONLY) return std::nullopt;
  return flags;
}

std::string path_argument(const CallRequest& request, std::uint32_t index) {
  const ByteView bytes = pointed_to(request, Relocation::kArgument + index, PATH_MAX);
  const auto* const text = reinterpret_cast<const char*>(bytes.data());
  return bytes.empty() ? std::string() : std::string(text, strnlen(text, bytes.size()));
}

}  // namespace drover

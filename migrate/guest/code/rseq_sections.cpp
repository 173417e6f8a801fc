#include "migrate/guest/code/rseq_sections.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <functional>

#include "common/keepalive.h"
#include "remote-syscall/guest/cpu/cpu_numbers.h"

namespace drover {
namespace {

constexpr auto kSignatureBytes = std::bit_cast<std::array<std::uint8_t, 4>>(kUsualRseqSignature);
/// "mov $SIGNATURE, %r10d" is how the C library passes it to the kernel.
constexpr std::array<std::uint8_t, 2> kAsArgument{0x41, 0xba};
constexpr std::size_t kSearchedAtOnce = 64 << 10;
constexpr std::size_t kCarriedOver = kAsArgument.size() + kSignatureBytes.size() - 1;
using CodeWindow = std::array<std::uint8_t, kCarriedOver + kSearchedAtOnce>;

/// Without branches, so that the compiler makes it vector code.
bool has_signature(const CodeWindow& code) {
  std::uint8_t found = 0;
  for (std::size_t i = 0; i < kSearchedAtOnce; ++i) {
    const auto other_prefix =
        static_cast<std::uint8_t>((code[i] ^ kAsArgument[0]) | (code[i + 1] ^ kAsArgument[1]));
    const auto difference = static_cast<std::uint8_t>(
        (code[i + 2] ^ kSignatureBytes[0]) | (code[i + 3] ^ kSignatureBytes[1]) |
        (code[i + 4] ^ kSignatureBytes[2]) | (code[i + 5] ^ kSignatureBytes[3]));
    found |= difference == 0 ? other_prefix : std::uint8_t{0};
  }
  return found != 0;
}

using ReadCode = std::function<bool(std::uint64_t offset, std::span<std::byte> into)>;

/// Also true if it cannot be read, or would take seconds.
bool may_have_signature(std::uint64_t size, const ReadCode& read) {
  constexpr std::uint64_t kMostBytes = std::uint64_t{2} << 30;
  if (size > kMostBytes) return true;
  CodeWindow window{};
  for (std::uint64_t offset = 0; offset < size; offset += kSearchedAtOnce) {
    std::copy(window.end() - kCarriedOver, window.end(), window.begin());
    const auto room = std::as_writable_bytes(std::span(window)).subspan(kCarriedOver);
    if (!read(offset, room.first(std::min(room.size(), size - offset))) || has_signature(window))
      return true;
    keep_alive();
  }
  return false;
}

}  // namespace

bool may_have_rseq_sections(const MappedCode& code, ContentSource* cache) {
  const auto read = [&](std::uint64_t at, std::span<std::byte> into) {
    return pread(code.file.get(), into.data(), into.size(), static_cast<off_t>(code.offset + at)) >=
           0;
  };
  return !code.lacks("no signature of rseq, 1", {0, code.place.size()}, cache,
                     [&] { return !may_have_signature(code.place.size(), read); });
}

bool may_have_rseq_sections(const std::vector<Area>& areas, const ForeignMemory& memory,
                            const HostedContents& contents, ContentSource& cache) {
  return std::ranges::any_of(areas, [&](const Area& area) {
    if ((area.protection & PROT_EXEC) == 0) return false;
    if (area.kind == AreaKind::kContent)
      return may_have_rseq_sections(
          {contents.files.at(area.content), contents.all.at(area.content).key, area.content_offset,
           area.range},
          &cache);
    return may_have_signature(area.range.size(), [&](std::uint64_t at, std::span<std::byte> into) {
      return memory.read(area.range.start + at, into).ok();
    });
  });
}

}  // namespace drover

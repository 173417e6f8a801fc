#include "migrate/image/foreign_vdso.h"

#include <elf.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <optional>
#include <string_view>
#include <vector>

#include "common/process/memory/memory_map.h"
#include "common/records.h"
#include "common/sha256.h"

namespace drover {

extern "C" const std::array<std::byte, kPageSize> kVdsoCalls;  // foreign_vdso.S
extern "C" const std::array<std::byte, 6> kVdsoJump;

namespace {

/// The functions of the vDSO for which a system call does the same, in the order of kVdsoCalls.
/// What is not here has none, and is no use to a program that can move (__vdso_sgx_enter_enclave).
constexpr std::array<std::string_view, 6> kFunctions{"__vdso_clock_gettime", "__vdso_gettimeofday",
                                                     "__vdso_time",          "__vdso_clock_getres",
                                                     "__vdso_getcpu",        "__vdso_getrandom"};

constexpr std::size_t kCallSize = 32;  // of the page, for each function
constexpr std::size_t kJumpSize = sizeof kVdsoJump + sizeof(std::uint64_t);

/// The segments of a vDSO; none if it is no ELF file, or has more than a vDSO would: each of them
/// may have to be read whole.
std::vector<Elf64_Phdr> segments_of(ByteView vdso) {
  constexpr unsigned kMostSegments = 16;
  const auto header = record_at<Elf64_Ehdr>(vdso, 0);
  if (!header || std::memcmp(header->e_ident, ELFMAG, SELFMAG) != 0) return {};
  if (header->e_phnum > kMostSegments) return {};
  std::vector<Elf64_Phdr> segments;
  for (std::uint64_t i = 0; i < header->e_phnum; ++i) {
    const auto segment = record_at<Elf64_Phdr>(vdso, header->e_phoff + i * sizeof(Elf64_Phdr));
    if (!segment) return {};
    segments.push_back(*segment);
  }
  return segments;
}

/// Where the table of symbols and that of their names are. The linker puts one before the other.
struct Tables {
  std::uint64_t symbols = 0;
  std::uint64_t names = 0;
};

std::optional<Tables> find_tables(ByteView vdso) {
  Tables tables;
  for (const Elf64_Phdr& segment : segments_of(vdso)) {
    if (segment.p_type != PT_DYNAMIC) continue;
    for (std::uint64_t at = 0; at < segment.p_filesz; at += sizeof(Elf64_Dyn)) {
      const auto entry = record_at<Elf64_Dyn>(vdso, segment.p_offset + at);
      if (!entry) return std::nullopt;
      if (entry->d_tag == DT_SYMTAB) tables.symbols = entry->d_un.d_ptr;
      if (entry->d_tag == DT_STRTAB) tables.names = entry->d_un.d_ptr;
    }
  }
  if (tables.symbols == 0 || tables.names <= tables.symbols || tables.names >= vdso.size()) {
    return std::nullopt;
  }
  return tables;
}

std::string_view name_at(ByteView vdso, std::uint64_t offset) {
  if (offset >= vdso.size()) return {};
  const auto* start = reinterpret_cast<const char*>(vdso.data() + offset);
  return {start, strnlen(start, vdso.size() - offset)};
}

}  // namespace

Result<ByteView> own_vdso() {
  DROVER_TRY(const std::string maps, read_proc_file("/proc/self/maps"));
  DROVER_TRY(const auto areas, parse_maps(maps));
  DROVER_TRY(const ForeignRange vdso, find_vdso(areas));
  return ByteView(reinterpret_cast<const std::byte*>(vdso.start.value()), vdso.size());
}

std::string vdso_build(ByteView vdso) {
  Sha256 hash;
  const auto segments = segments_of(vdso);
  for (const Elf64_Phdr& segment : segments) {
    if (segment.p_type == PT_LOAD)
      hash.update({reinterpret_cast<const std::byte*>(&segment.p_memsz), sizeof segment.p_memsz});
    if (segment.p_type != PT_NOTE) continue;
    if (segment.p_offset > vdso.size() || segment.p_filesz > vdso.size() - segment.p_offset) {
      return "";
    }
    hash.update(vdso.subspan(segment.p_offset, segment.p_filesz));
  }
  const Sha256Digest digest = hash.finish();
  return segments.empty()
             ? ""
             : std::string(reinterpret_cast<const char*>(digest.data()), digest.size());
}

Bytes calls_for_vdso() { return {kVdsoCalls.begin(), kVdsoCalls.end()}; }

Result<std::optional<std::uint64_t>> find_vdso_function(ByteView vdso, std::string_view name,
                                                        std::size_t least_bytes) {
  const auto tables = find_tables(vdso);
  if (!tables) return unexpected_state("cannot parse the vDSO of its kernel");
  for (std::uint64_t at = tables->symbols; at + sizeof(Elf64_Sym) <= tables->names;
       at += sizeof(Elf64_Sym)) {
    const auto symbol = record_at<Elf64_Sym>(vdso, at);
    if (!symbol) return unexpected_state("cannot parse the vDSO of its kernel");
    if (name_at(vdso, tables->names + symbol->st_name) != name) continue;
    if (symbol->st_size < least_bytes || symbol->st_value > vdso.size() - least_bytes)
      return refusal("the vDSO of its kernel has no room to patch " + std::string(name));
    return std::optional(symbol->st_value);
  }
  return std::optional<std::uint64_t>();
}

Status lead_to_calls(std::span<std::byte> vdso, ForeignAddress calls) {
  for (std::size_t i = 0; i < kFunctions.size(); ++i) {
    DROVER_TRY(const auto offset, find_vdso_function(vdso, kFunctions.at(i), kJumpSize));
    if (!offset) continue;
    const std::uint64_t target = (calls + i * kCallSize).value();
    std::byte* entry = vdso.data() + *offset;
    std::memcpy(entry, kVdsoJump.data(), kVdsoJump.size());
    std::memcpy(entry + kVdsoJump.size(), &target, sizeof target);
  }
  return {};
}

}  // namespace drover

#include "tools/borrow/program_pack.h"

#include <elf.h>
#include <fmt/format.h>

#include <array>
#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>

#include "common/durable_file.h"
#include "common/sha256.h"
#include "common/text.h"
#include "common/version.h"
#include "tools/shell_text.h"

namespace drover::borrow {
namespace {

constexpr std::array kHostPrograms{"borrowd", "migrated", "loadd",
                                   "guest",   "contentd", "task-host"};
constexpr char kLoader[] = "ld.so";

/// All zeros if the image ends before it.
template <class Record>
Record record_at(const std::string& image, std::uint64_t offset) {
  Record record{};
  if (offset < image.size() && image.size() - offset >= sizeof record)
    image.copy(reinterpret_cast<char*>(&record), sizeof record, offset);
  return record;
}

template <class Record>
void put_record(std::string& image, std::uint64_t offset, const Record& record) {
  image.replace(offset, sizeof record, reinterpret_cast<const char*>(&record), sizeof record);
}

/// Only DT_RPATH comes before LD_LIBRARY_PATH (ld.so(8)).
void weaken_search_path(std::string& image, std::uint64_t at) {
  for (auto entry = record_at<Elf64_Dyn>(image, at); entry.d_tag != DT_NULL;
       entry = record_at<Elf64_Dyn>(image, at += sizeof entry))
    if (entry.d_tag == DT_RPATH) put_record(image, at, Elf64_Dyn{DT_RUNPATH, entry.d_un});
}

/// The loader prints "NAME => PATH (ADDRESS)" for a library, and "PATH (ADDRESS)" for itself.
Status add_libraries(const std::string& program, std::map<std::string, std::string>& paths) {
  const std::unique_ptr<FILE, int (*)(FILE*)> listing(
      // NOLINTNEXTLINE(bugprone-command-processor): the only word that varies is quoted.
      ::popen(("LD_TRACE_LOADED_OBJECTS=1 " + shell_quoted(program)).c_str(), "re"), ::pclose);
  if (!listing) return errno_error(program);
  for (std::array<char, PATH_MAX + NAME_MAX> text{};
       ::fgets(text.data(), text.size(), listing.get());) {
    std::string_view line = trimmed(text.data(), "\t\n");
    line = line.substr(0, line.rfind(" (0x"));
    const std::size_t arrow = line.find(" => ");
    const std::string_view name = line.substr(0, arrow);
    const std::string_view path = arrow == std::string_view::npos ? line : line.substr(arrow + 4);
    if (path.contains('/')) paths[std::string(name.contains('/') ? kLoader : name)] = path;
  }
  return {};
}

}  // namespace

// An update of a library renews the loader's cache.
std::string pack_name(const std::string& directory) {
  std::string stamps = file_stamp("/etc/ld.so.cache");
  for (const char* program : kHostPrograms) stamps += file_stamp(directory + "/" + program);
  return fmt::format("programs-{}-{}", DROVER_VERSION,
                     hexadecimal(sha256(as_bytes(stamps))).substr(0, 16));
}

Result<std::string> pack_programs(const std::string& directory) {
  constexpr std::size_t kLargestFile = 1 << 30;
  std::map<std::string, std::string> paths;
  for (const char* program : kHostPrograms)
    DROVER_CHECK(add_libraries(paths[program] = directory + "/" + program, paths));
  std::string index, files;
  for (const auto& [name, path] : paths) {
    DROVER_TRY(std::string image, read_small_file(path, kLargestFile));
    if (const Status made = make_portable(image); !made) return made.error().within(path);
    index += fmt::format("{} {} {}\n", files.size() + 1, image.size(), name);
    files += image;
  }
  return fmt::format("{}\n{}\n{}", files.size(), index, files);
}

Status make_portable(std::string& image) {
  auto header = record_at<Elf64_Ehdr>(image, 0);
  if (!image.starts_with(ELFMAG) || header.e_phnum == 0) return malformed("not a program");
  std::uint64_t end = 0;
  for (unsigned index = 0; index < header.e_phnum; ++index) {
    const auto segment = record_at<Elf64_Phdr>(image, header.e_phoff + index * sizeof(Elf64_Phdr));
    end = std::max(end, segment.p_offset + segment.p_filesz);
    if (end > image.size()) return malformed("the program is cut short");
    if (segment.p_type == PT_DYNAMIC) weaken_search_path(image, segment.p_offset);
    if (segment.p_type != PT_INTERP) continue;
    std::string loader = std::string("./") + kLoader;
    loader.resize(segment.p_filesz);
    image.replace(segment.p_offset, loader.size(), loader);
  }
  header.e_shoff = header.e_shnum = header.e_shstrndx = 0;
  put_record(image, 0, header);
  image.resize(end);
  return {};
}

}  // namespace drover::borrow

#include "tools/mosrun/go_program.h"

#include <elf.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <vector>

#include "common/owned_fd.h"

namespace drover::mosrun {
namespace {

template <class T>
bool read_at(const OwnedFd& file, std::uint64_t offset, T* into, std::size_t count) {
  const std::size_t size = count * sizeof(T);
  return ::pread(file.get(), into, size, static_cast<off_t>(offset)) == static_cast<ssize_t>(size);
}

std::string text_of_section(const OwnedFd& file, const Elf64_Shdr& section) {
  constexpr std::uint64_t kLongest = 1 << 20;
  std::string text(std::min(section.sh_size, kLongest), '\0');
  return read_at(file, section.sh_offset, text.data(), text.size()) ? text : "";
}

}  // namespace

bool is_go_program_for_v1(const std::string& path) {
  const OwnedFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
  Elf64_Ehdr head{};
  if (!file || !read_at(file, 0, &head, 1) || std::memcmp(head.e_ident, ELFMAG, SELFMAG) != 0 ||
      head.e_shstrndx >= head.e_shnum)
    return false;
  std::vector<Elf64_Shdr> sections(head.e_shnum);
  if (!read_at(file, head.e_shoff, sections.data(), sections.size())) return false;
  const std::string names = text_of_section(file, sections[head.e_shstrndx]);
  const auto notes = std::ranges::find_if(sections, [&](const Elf64_Shdr& section) {
    return section.sh_name < names.size() &&
           std::strcmp(&names[section.sh_name], ".go.buildinfo") == 0;
  });
  return notes != sections.end() &&
         text_of_section(file, *notes).find("\tGOAMD64=v1\n") != std::string::npos;
}

}  // namespace drover::mosrun

#include "migrate/guest/sandbox/map_base.h"

#include <elf.h>
#include <linux/capability.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "common/foreign_address.h"
#include "common/owned_fd.h"
#include "common/wire.h"

extern "C" const std::array<std::byte, 32> kPausingCode;  // map_base.S

namespace drover {
namespace {

/// As elf(5) has it.
Bytes pausing_program(std::int32_t fd) {
  constexpr std::uint64_t kLoadedAt = 0x400000;
  constexpr std::uint64_t kHeads = sizeof(Elf64_Ehdr) + 2 * sizeof(Elf64_Phdr);
  constexpr std::uint64_t kSize = kHeads + sizeof kPausingCode + sizeof fd;
  WireWriter file;
  file.record(Elf64_Ehdr{{ELFMAG0, ELFMAG1, ELFMAG2, ELFMAG3, ELFCLASS64, ELFDATA2LSB, EV_CURRENT},
                         ET_EXEC,
                         EM_X86_64,
                         EV_CURRENT,
                         kLoadedAt + kHeads,
                         sizeof(Elf64_Ehdr),
                         0,
                         0,
                         sizeof(Elf64_Ehdr),
                         sizeof(Elf64_Phdr),
                         2,
                         0,
                         0,
                         0});
  file.record(Elf64_Phdr{PT_LOAD, PF_R | PF_X, 0, kLoadedAt, kLoadedAt, kSize, kSize, kPageSize});
  file.record(Elf64_Phdr{PT_GNU_STACK, PF_R | PF_W, 0, 0, 0, 0, 0, 0});
  file.raw(kPausingCode);
  file.number(fd);
  return file.take();
}

bool make_ambient(int capability) {
  __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
  std::array<__user_cap_data_struct, 2> sets{};
  const std::uint32_t mask = CAP_TO_MASK(capability);
  sets.at(CAP_TO_INDEX(capability)) = {mask, mask, mask};
  return syscall(SYS_capset, &header, sets.data()) == 0 &&
         prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability, 0, 0) == 0;
}

}  // namespace

// The dynamic loader is the first thing that is mapped there.
std::uint64_t own_map_base() {
  const std::uint64_t loader = getauxval(AT_BASE);
  if (loader == 0) return 0;
  const auto* head = reinterpret_cast<const Elf64_Ehdr*>(loader);
  std::uint64_t size = 0;
  for (const Elf64_Phdr& part :
       std::span(reinterpret_cast<const Elf64_Phdr*>(loader + head->e_phoff), head->e_phnum))
    if (part.p_type == PT_LOAD) size = std::max(size, part.p_vaddr + part.p_memsz);
  return loader + (size + kPageSize - 1) / kPageSize * kPageSize;
}

void pause_with_map_base(std::uint64_t base, int fd, int capability) {
  constexpr std::uint64_t kTop = 0x7fff'ffff'f000, kStackGuardGap = 1 << 20;
  const Bytes program = pausing_program(fd);
  const OwnedFd file(memfd_create("drover-blank", MFD_CLOEXEC));
  rlimit stack{};
  getrlimit(RLIMIT_STACK, &stack);
  stack.rlim_cur = kTop - kStackGuardGap - base;
  if (write(file.get(), program.data(), program.size()) != std::ssize(program) ||
      setrlimit(RLIMIT_STACK, &stack) != 0 || personality(ADDR_NO_RANDOMIZE) < 0 ||
      !make_ambient(capability)) {
    return;
  }
  std::string name = "guest";
  const std::array<char*, 2> words{name.data(), nullptr};
  fexecve(file.get(), words.data(), &words.back());
}

}  // namespace drover

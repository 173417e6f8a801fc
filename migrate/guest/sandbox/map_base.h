// Where the kernel places a body's new mappings: downward from a base, which execve(2) draws by lot
// and fork(2) passes on. A program's output may follow its addresses, so the body of a replay gets
// the base of the lost one. Without randomization, that is the top of the address space less the
// limit of the stack and its guard gap (mmap_base() in the kernel's arch/x86/mm/mmap.c).
#pragma once

#include <cstdint>

namespace drover {

/// That of this program, and so of the blanks that are copies of it.
std::uint64_t own_map_base();

/// For a blank: executes a program that has this base, closes descriptor `fd` and waits for ever.
/// It keeps `capability`, its only one. Returns if the node does not allow that.
void pause_with_map_base(std::uint64_t base, int fd, int capability);

}  // namespace drover

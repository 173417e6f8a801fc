/* covers: calls=get_mempolicy kind=forwarded; breaks-when: a question for the NUMA policy, as
   libnuma asks when it is loaded, brings the program home or has another answer than there */
#include <linux/mempolicy.h>

#include "conform.h"

enum { kWords = 16, kNodes = 64 * kWords };

int main(int argc, char** argv) {
  conform_begin(argc, argv, "mem_policy");
  unsigned long allowed[kWords] = {0};
  // A kernel may be built without NUMA.
  const long has = syscall(SYS_get_mempolicy, NULL, allowed, kNodes + 1, NULL, MPOL_F_MEMS_ALLOWED);
  if (has == 0) MUST(syscall(SYS_set_mempolicy, MPOL_INTERLEAVE, allowed, kNodes + 1));
  conform_ready();
  while (conform_next()) {
    int mode = -1;
    unsigned long nodes[kWords + 1];
    memset(nodes, 1, sizeof nodes);
    const unsigned long untouched = nodes[kWords];
    CHECK(seen(syscall(SYS_get_mempolicy, &mode, nodes, kNodes + 1, NULL, 0)) == has, "the result");
    if (has != 0) continue;
    CHECK(mode == MPOL_INTERLEAVE && memcmp(nodes, allowed, sizeof allowed) == 0, "mode %d", mode);
    CHECK(nodes[kWords] == untouched, "written behind the mask");
    MUST(syscall(SYS_get_mempolicy, &mode, NULL, 0, &mode, MPOL_F_ADDR));
    CHECK(mode == MPOL_DEFAULT, "the stack has mode %d", mode);
  }
  return conform_end();
}

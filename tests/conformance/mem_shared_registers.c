/* covers: calls=clock_gettime,getrandom,futex kind=local; calls=clock_nanosleep kind=forwarded;
   breaks-when: a call brings the program home because a register that is no argument of it points
   into memory that stays there */
#include <linux/futex.h>

#include "conform.h"

int main(int argc, char** argv) {
  conform_begin(argc, argv, "mem_shared_registers");
  conform_dir();
  int file = MUST(open(in_dir("shared"), O_RDWR | O_CREAT, 0600));
  MUST(ftruncate(file, kPage));
  void* at = MUST(mmap(NULL, kPage, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0));
  conform_ready();
  while (conform_next()) {
    struct timespec time;
    MUST(syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &time, at, at, at, at));
    uint32_t words[2] = {0};
    CHECK(seen(syscall(SYS_getrandom, words, sizeof words, 0, at, at, at)) == 8, "getrandom");
    MUST(syscall(SYS_futex, &words[0], FUTEX_REQUEUE, 1, 1, &words[1], at));
  }
  return conform_end();
}

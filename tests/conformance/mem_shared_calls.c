/* covers: calls=pwrite64 kind=comehome; breaks-when: a call reads or writes other bytes than those
   of shared memory that stays at home */
#include "conform.h"

// Has the anonymous memory too, so that it stays at home.
static void other(int in, int out) {
  (void)in, (void)out;
  for (;;) pause();
}

static int* map_shared(int fd) {
  return MUST(
      mmap(NULL, kPage, PROT_READ | PROT_WRITE, MAP_SHARED | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0));
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "mem_shared_calls");
  conform_dir();
  int file = MUST(open(in_dir("shared"), O_RDWR | O_CREAT, 0600));
  MUST(ftruncate(file, kPage));
  int* places[] = {map_shared(-1), map_shared(file)};
  conform_helper(other);
  conform_ready();
  // Each access takes a way home and back: with many before it, a stay would end before the call.
  while (conform_next()) {
    int* word = places[conform.round % 2];
    *word = conform.round;
    MUST(pwrite(file, word, sizeof *word, kPage));
    *word = 0;
    MUST(pread(file, word, sizeof *word, kPage));
    CHECK(seen(*word) == conform.round, "%d read back", *word);
  }
  return conform_end();
}

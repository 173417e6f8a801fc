/* covers: calls=clock_nanosleep kind=forwarded; breaks-when: memory that a process shares with its
   children since a fork comes home with an old page, or one that the program has given back */
#include "conform.h"

enum { kPages = 512 };

static void other(int in, int out) {
  int64_t nothing;
  while (receive_all(in, &nothing, sizeof nothing)) {
  }
  (void)out;
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "mem_forked");
  size_t size = (size_t)kPages * kPage;
  unsigned char* memory =
      MUST(mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
  // Its second half is a private mapping of a file, which is full of zeros.
  int file = MUST(open(conform_dir(), O_RDWR | O_TMPFILE, 0600));
  MUST(ftruncate(file, (off_t)size / 2));
  MUST(mmap(memory + size / 2, size / 2, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_FIXED, file, 0));
  close(file);  // a child that could write to it would keep its parent at home
  uint64_t seeds[kPages];
  for (uint64_t i = 0; i < kPages; ++i) fill(memory + i * kPage, kPage, seeds[i] = i + 1);
  conform_helper(other);
  conform_ready();
  uint64_t random = 7;
  while (conform_next()) {
    for (int i = 0; i < 8; ++i) {
      uint64_t page = next_random(&random) % kPages;
      fill(memory + page * kPage, kPage, seeds[page] = next_random(&random) | 1);
      page = next_random(&random) % kPages;
      MUST(madvise(memory + page * kPage, kPage, MADV_DONTNEED));
      seeds[page] = 0;
    }
    pause_ms(3);
    for (uint64_t i = 0; i < kPages; ++i) {
      bool right = seeds[i] != 0 ? filled(memory + i * kPage, kPage, seeds[i])
                                 : zeroed(memory + i * kPage, kPage);
      CHECK(seen(right) == 1, "page %llu", (unsigned long long)i);
    }
  }
  return conform_end();
}

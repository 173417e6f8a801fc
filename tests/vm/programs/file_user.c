// file_user: uses files as the lines of its input say, "VERB PATH" each, and answers each by a
// line.
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

enum { kFiles = 30, kRounds = 20, kPageBytes = 4096, kPagesInTurn = 16 };

static int kept = -1;
static volatile char* mapped;

static long must(long result) {
  if (result < 0) err(1, NULL);
  return result;
}

static long number_in(int file) {
  char text[32] = "";
  must(read(file, text, sizeof text - 1));
  return strtol(text, NULL, 10);
}

// Of those of the files 1 to 30 that exist.
static long sum(const char* directory) {
  long total = 0;
  for (int n = 1; n <= kFiles; ++n) {
    char path[256];
    snprintf(path, sizeof path, "%s/%d", directory, n);
    const int file = open(path, O_RDONLY);
    if (file < 0) continue;
    total += number_in(file);
    close(file);
  }
  return total;
}

// The sum of the first bytes of the next pages.
static long read_on(const char* path) {
  if (kept < 0) kept = must(open(path, O_RDONLY));
  long total = 0;
  char page[kPageBytes];
  for (int n = 0; n < kPagesInTurn && must(read(kept, page, sizeof page)) > 0; ++n)
    total += page[0];
  return total;
}

// In each round, adds one to the file's number under a lock, and appends the result to "log".
static long count(const char* path) {
  const int log = must(open("log", O_WRONLY | O_APPEND));
  for (int round = 0; round < kRounds; ++round) {
    const int lock = must(open("lock", O_RDONLY));
    must(flock(lock, LOCK_EX));
    const int in = must(open(path, O_RDONLY));
    const long next = number_in(in) + 1;
    const int out = must(open(path, O_WRONLY));
    must(dprintf(out, "%08ld\n", next));
    must(dprintf(log, "%ld\n", next));
    close(in);
    close(out);
    close(lock);
  }
  close(log);
  return kRounds;
}

// The mapping is made once.
static volatile char* first_byte(const char* path, int protection, int flags) {
  if (mapped != NULL) return mapped;
  const int file = must(open(path, (protection & PROT_WRITE) != 0 ? O_RDWR : O_RDONLY));
  mapped = mmap(NULL, kPageBytes, protection, flags, file, 0);
  if (mapped == MAP_FAILED) err(1, "mmap");
  close(file);
  return mapped;
}

static long obey(const char* verb, const char* path) {
  if (strcmp(verb, "sum") == 0) return sum(path);
  if (strcmp(verb, "read") == 0) return read_on(path);
  if (strcmp(verb, "count") == 0) return count(path);
  if (strcmp(verb, "private") == 0) return *first_byte(path, PROT_READ, MAP_PRIVATE);
  if (strcmp(verb, "shared") == 0) return *first_byte(path, PROT_READ, MAP_SHARED);
  if (strcmp(verb, "store") == 0) return ++*first_byte(path, PROT_READ | PROT_WRITE, MAP_SHARED);
  errx(2, "%s: unknown verb", verb);
}

int main(void) {
  char verb[16], path[128];
  while (scanf("%15s", verb) == 1 && strcmp(verb, "end") != 0 && scanf("%127s", path) == 1)
    must(dprintf(STDOUT_FILENO, "%ld\n", obey(verb, path)));
  return 0;
}

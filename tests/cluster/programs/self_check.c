// Changes its memory in every way, in several threads, and checks all the time that each page is as
// it should be. What that is stands on the main stack, which is never pre-copied. It prints its
// pid, and at the end of its input how many pages were wrong.
//
// Usage: self_check SEED [other]
// With "other", a child writes into its memory as well (process_vm_writev).
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { kThreads = 3, kRegions = 4, kPages = 128, kPage = 4096, kWords = kPage / 8 };

struct Region {
  uint64_t* start;
  size_t pages;
  uint64_t first_word[kPages];
};
struct Worker {
  struct Region regions[kRegions];
  unsigned seed;
};

static atomic_int wrong;
static atomic_int ending;
static int random_file;

static void must(int held, const char* what) {
  if (held) return;
  perror(what);
  exit(2);
}

static size_t below(struct Worker* w, size_t limit) { return (size_t)rand_r(&w->seed) % limit; }

static uint64_t* map(void* at, size_t pages) {
  void* made = mmap(at, pages * kPage, PROT_READ | PROT_WRITE,
                    MAP_PRIVATE | MAP_ANONYMOUS | (at ? MAP_FIXED : 0), -1, 0);
  must(made != MAP_FAILED, "mmap");
  return made;
}

static void forget(struct Region* r, size_t first, size_t end) {
  for (size_t page = first; page < end; ++page) r->first_word[page] = 0;
}

static void fill(struct Worker* w, struct Region* r, size_t first, size_t end) {
  for (size_t page = first; page < end; ++page)
    r->start[page * kWords] = r->first_word[page] = below(w, RAND_MAX);
}

static void check(struct Region* r) {
  for (size_t page = 0; page < r->pages; ++page) {
    if (r->start[page * kWords] == r->first_word[page]) continue;
    fprintf(stderr, "%p is %lx, not %lx\n", (void*)&r->start[page * kWords],
            r->start[page * kWords], r->first_word[page]);
    r->first_word[page] = r->start[page * kWords];
    ++wrong;
  }
}

static void resize(struct Region* r, size_t pages) {
  r->start = mremap(r->start, r->pages * kPage, pages * kPage, MREMAP_MAYMOVE);
  must(r->start != MAP_FAILED, "mremap");
  forget(r, r->pages, pages);
  r->pages = pages;
}

// Pages that have not been written come to lie where others were.
static void move_over(struct Worker* w, struct Region* from, struct Region* to) {
  resize(to, from->pages);
  const size_t size = from->pages * kPage;
  uint64_t* const place = to->start;
  must(mremap(from->start, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, place) == place, "mremap");
  *to = *from;
  to->start = place;
  from->start = map(NULL, from->pages);
  fill(w, from, 0, from->pages);
}

static void change(struct Worker* w, struct Region* r) {
  const size_t first = below(w, r->pages);
  const size_t end = first + 1 + below(w, r->pages - first);
  uint64_t* const at = r->start + first * kWords;
  struct Region* const other = &w->regions[below(w, kRegions)];
  switch (below(w, 24)) {
    case 0:
      must(madvise(at, (end - first) * kPage, MADV_DONTNEED) == 0, "madvise");
      forget(r, first, end);
      break;
    case 1:
      map(r->start, r->pages);
      forget(r, 0, r->pages);
      fill(w, r, first, end);
      break;
    case 2:
      resize(r, 1 + below(w, kPages));
      break;
    case 3:
      if (other != r) move_over(w, r, other);
      break;
    case 4:
      must(read(random_file, at, sizeof *at) == sizeof *at, "read");
      r->first_word[first] = *at;
      break;
    case 5:
      must(mprotect(r->start, r->pages * kPage, PROT_READ) == 0, "mprotect");
      usleep(2000);
      must(mprotect(r->start, r->pages * kPage, PROT_READ | PROT_WRITE) == 0, "mprotect");
      break;
    case 6:
      fill(w, r, first, end);
      break;
    case 7:
      *at = r->first_word[first] = 0;
      break;
    default:
      fill(w, r, first, first + 1);
  }
}

static void* work(void* argument) {
  struct Worker* const w = argument;
  for (struct Region* r = w->regions; r < w->regions + kRegions; ++r) {
    r->start = map(NULL, r->pages = kPages);
    fill(w, r, 0, kPages);
  }
  while (!ending) {
    change(w, &w->regions[below(w, kRegions)]);
    for (int i = 0; i < kRegions; ++i) check(&w->regions[i]);
    usleep(1000);
  }
  return NULL;
}

// Each word once, so that no write makes up for one that was lost. In bursts: between them a
// pre-copy gets through.
static void write_into(pid_t parent, uint64_t* words, int stop, int tell) {
  const uint64_t one = 1;
  uint64_t count = 0;
  char byte = 0;
  while (count < (uint64_t)kPages * kWords && read(stop, &byte, 1) < 0) {
    const struct iovec from = {(void*)&one, sizeof one};
    const struct iovec to = {words + count % kPages * kWords + count / kPages, sizeof one};
    if (process_vm_writev(parent, &from, 1, &to, 1, 0) == sizeof one)
      ++count;
    else
      must(errno == EFAULT || errno == EPERM, "process_vm_writev");
    usleep(count % 20 == 0 ? 30000 : 300);
  }
  must(write(tell, &count, sizeof count) == sizeof count, "write");
  _exit(0);
}

int main(int argc, char** argv) {
  if (argc < 2) return 2;
  uint64_t* const of_other = map(NULL, kPages);
  for (size_t page = 0; page < kPages; ++page) of_other[page * kWords] = 0;
  int stop[2];
  int told[2];
  must(pipe2(stop, O_NONBLOCK) == 0 && pipe(told) == 0, "pipe");
  const pid_t parent = getpid();
  if (argc > 2 && fork() == 0) {
    close(stop[1]);
    write_into(parent, of_other, stop[0], told[1]);
  }
  close(told[1]);
  random_file = open("/dev/urandom", O_RDONLY);
  struct Worker workers[kThreads];
  pthread_t threads[kThreads];
  for (int i = 0; i < kThreads; ++i) {
    workers[i].seed = (unsigned)strtoul(argv[1], NULL, 10) * kThreads + (unsigned)i;
    must(pthread_create(&threads[i], NULL, work, &workers[i]) == 0, "pthread_create");
  }
  printf("%d\n", parent);
  fflush(stdout);
  while (getchar() != EOF) continue;
  ending = 1;
  for (int i = 0; i < kThreads; ++i) pthread_join(threads[i], NULL);
  close(stop[1]);
  uint64_t count = 0;
  must(read(told[0], &count, sizeof count) >= 0, "read");
  for (uint64_t i = 0; i < count; ++i) wrong += of_other[i % kPages * kWords + i / kPages] != 1;
  printf("%d wrong\n", wrong);
  return wrong != 0;
}

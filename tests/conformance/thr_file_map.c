/* covers: calls=mmap kind=forwarded; breaks-when: threads that map files at once, among signals,
   get each other's contents, those of an earlier file, or an error that a signal has made */
#include <sys/time.h>

#include "threads.h"

enum { kThreads = 3, kSize = 70 * kPage + 100 };

static int common;
static unsigned char* kept[kThreads];

static void tick(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)info, (void)context;
}

static int file_filled(uint64_t seed) {
  unsigned char* data = malloc(kSize);
  fill(data, kSize, seed);
  int fd = MUST(memfd_create("data", MFD_CLOEXEC));
  CHECK(send_all(fd, data, kSize), "write");
  free(data);
  return fd;
}

// Two of them have equal files in each round.
static uint64_t seed_of(int who, int round) {
  return (uint64_t)round * kThreads + (uint64_t)who / 2 + 1;
}

static void part(int who, int round) {
  if (kept[who] != NULL) {
    CHECK(seen(kept[who][kSize]) == who + 1, "what thread %d has written", who);
    CHECK(filled(kept[who], kSize, seed_of(who, round - 1)), "the last file of thread %d", who);
  }
  int fd = file_filled(seed_of(who, round));
  const int place = kept[who] != NULL ? MAP_FIXED : 0;
  kept[who] = MUST(mmap(kept[who], kSize, PROT_READ | PROT_WRITE, MAP_PRIVATE | place, fd, 0));
  MUST(close(fd));
  kept[who][kSize] = (unsigned char)(who + 1);
  void* all = MUST(mmap(NULL, kSize, PROT_READ, MAP_PRIVATE, common, 0));
  CHECK(filled(all, kSize, 0), "the common file in thread %d", who);
  MUST(munmap(all, kSize));
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "thr_file_map");
  common = file_filled(0);
  on_signal(SIGALRM, tick, 0);
  crew_start(kThreads, part);
  // For the crew alone.
  sigset_t alarm;
  sigemptyset(&alarm);
  sigaddset(&alarm, SIGALRM);
  WORKS(pthread_sigmask(SIG_BLOCK, &alarm, NULL));
  MUST(setitimer(ITIMER_REAL, &(struct itimerval){{0, 5000}, {0, 5000}}, NULL));
  conform_ready();
  while (conform_next()) crew_round();
  crew_end();
  return conform_end();
}

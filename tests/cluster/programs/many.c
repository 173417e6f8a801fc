// many WHAT=COUNT...: a process that has many of something.
//
// It makes all that in the order given, and prints its pid. Then it answers each line of its input
// with "ok" if its pages are as they were, and writes to them. At the end it checks the rest.
//
//   buffers      anonymous memory behind a guard page: two areas each
//   pieces       private mappings of one and the same page of a file
//   offsets      private mappings of different pages of a file, side by side
//   files        private mappings of different files
//   shared       shared anonymous memory
//   children     forked, so that they share its pages
//   sleepers     threads in a long sleep, each with a timer on its own CPU clock
//   descriptors  duplicates of its input
//   timers       on the CPU clock of the process
//   signals      pending, and of the number that the timers send
//   limit        terabytes of address space
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { kPage = 4096, kMost = 1 << 17, kLongSeconds = 100000, kStack = 64 << 10 };

static long* pages[kMost];
static long page_count;
static timer_t timers[kMost];
static long timer_count;
static int last_descriptor;
static long signal_count;
static pthread_barrier_t started;

static void must(int holds, const char* what) {
  if (holds) return;
  perror(what);
  exit(1);
}

static char* map(size_t size, int flags, int fd, off_t offset) {
  char* const at = mmap(NULL, size, PROT_READ | PROT_WRITE, flags, fd, offset);
  must(at != MAP_FAILED, "mmap");
  return at;
}

static void keep(char* page) {
  pages[page_count] = (long*)page;
  *pages[page_count] = page_count;
  ++page_count;
}

// Each page ends with a number of its own, so that no two have the same content.
static int new_file(long size_pages) {
  static long number;
  char name[] = "/var/tmp/many-XXXXXX";
  const int fd = mkstemp(name);
  must(fd >= 0 && unlink(name) == 0, "mkstemp");
  for (long page = 1; page <= size_pages; ++page, ++number)
    must(pwrite(fd, &number, sizeof number, page * kPage - (off_t)sizeof number) > 0, "pwrite");
  return fd;
}

static void make_buffers(long count) {
  while (count-- > 0) {
    char* const at = map(2 * (size_t)kPage, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(mprotect(at, kPage, PROT_NONE) == 0, "mprotect");
    keep(at + kPage);
  }
}

static void make_pieces(long count) {
  const int fd = new_file(1);
  while (count-- > 0) keep(map(kPage, MAP_PRIVATE, fd, 0));
  close(fd);
}

// The kernel keeps them apart only while every other one is read-only.
static void make_offsets(long count) {
  const int fd = new_file(count);
  char* const at = map((size_t)count * kPage, MAP_PRIVATE, fd, 0);
  for (long i = 0; i < count; ++i) {
    if (i % 2 == 0) keep(at + i * kPage);
    must(mprotect(at + i * kPage, kPage, i % 2 == 0 ? PROT_READ | PROT_WRITE : PROT_NONE) == 0,
         "mprotect");
  }
  close(fd);
}

static void make_files(long count) {
  while (count-- > 0) make_pieces(1);
}

static void make_shared(long count) {
  while (count-- > 0) keep(map(kPage, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
}

static void make_children(long count) {
  while (count-- > 0) {
    if (fork() != 0) continue;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    for (;;) pause();
  }
}

static void make_timer(clockid_t clock) {
  struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGRTMIN};
  const struct itimerspec late = {.it_value = {kLongSeconds, 0}};
  must(timer_create(clock, &event, &timers[timer_count]) == 0, "timer_create");
  must(timer_settime(timers[timer_count++], 0, &late, NULL) == 0, "timer_settime");
}

static void* sleep_long(void* unused) {
  make_timer(CLOCK_THREAD_CPUTIME_ID);
  pthread_barrier_wait(&started);
  struct timespec left = {kLongSeconds, 0};
  nanosleep(&left, &left);
  must(0, "nanosleep");
  return unused;
}

static void make_sleepers(long count) {
  pthread_attr_t small;
  pthread_attr_init(&small);
  pthread_attr_setstacksize(&small, kStack);
  pthread_barrier_init(&started, NULL, 2);
  while (count-- > 0) {
    pthread_t thread;
    must(pthread_create(&thread, &small, sleep_long, NULL) == 0, "pthread_create");
    pthread_barrier_wait(&started);
  }
}

static void make_descriptors(long count) {
  struct rlimit limit;
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
  while (count-- > 0) must((last_descriptor = dup(0)) >= 0, "dup");
}

static void make_timers(long count) {
  while (count-- > 0) make_timer(CLOCK_PROCESS_CPUTIME_ID);
}

static void make_signals(long count) {
  for (; signal_count < count; ++signal_count)
    must(sigqueue(getpid(), SIGRTMIN, (union sigval){0}) == 0, "sigqueue");
}

static void make_limit(long terabytes) {
  const struct rlimit limit = {(rlim_t)terabytes << 40, (rlim_t)terabytes << 40};
  must(setrlimit(RLIMIT_AS, &limit) == 0, "setrlimit");
}

static void make(const char* argument) {
  static const struct {
    const char* what;
    void (*make)(long);
  } kMakers[] = {{"buffers=", make_buffers},   {"pieces=", make_pieces},
                 {"offsets=", make_offsets},   {"files=", make_files},
                 {"shared=", make_shared},     {"children=", make_children},
                 {"sleepers=", make_sleepers}, {"descriptors=", make_descriptors},
                 {"timers=", make_timers},     {"signals=", make_signals},
                 {"limit=", make_limit}};
  for (size_t i = 0; i < sizeof kMakers / sizeof *kMakers; ++i) {
    const size_t length = strlen(kMakers[i].what);
    if (strncmp(argument, kMakers[i].what, length) != 0) continue;
    kMakers[i].make(strtol(argument + length, NULL, 10));
    return;
  }
  must(0, argument);
}

static void check_pages(long round) {
  for (long i = 0; i < page_count; ++i) must((*pages[i])++ == i + round, "a page has changed");
}

// Only at the end: while it is away, each call takes a round trip.
static void check_kernel_state(const sigset_t* blocked) {
  for (long i = 0; i < timer_count; ++i) {
    struct itimerspec left;
    must(timer_gettime(timers[i], &left) == 0 && left.it_value.tv_sec > kLongSeconds / 2,
         "a timer has changed");
  }
  const struct timespec at_once = {0, 0};
  while (sigtimedwait(blocked, NULL, &at_once) > 0) --signal_count;
  must(signal_count == 0, "signals are missing");
  must(close(last_descriptor) == 0, "close");
}

int main(int argc, char** argv) {
  sigset_t blocked;
  sigemptyset(&blocked);
  sigaddset(&blocked, SIGRTMIN);
  sigprocmask(SIG_BLOCK, &blocked, NULL);
  for (int i = 1; i < argc; ++i) make(argv[i]);
  dprintf(1, "%d\n", getpid());
  char newline;
  for (long round = 0; read(0, &newline, 1) == 1; ++round) {
    check_pages(round);
    must(write(1, "ok\n", 3) == 3, "write");
  }
  check_kernel_state(&blocked);
  return 0;
}

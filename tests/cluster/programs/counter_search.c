// counter_search CASE ROUNDS: computes for a second, and then makes steps of so many rounds until
// the time stamp counter says that about two more are over. At the end of its input it prints their
// number.
//
// It answers the first line with the address of that number, and begins at the second. If the
// number is not 0 by then, as in a body but not in its replay, it computes less first, as on a
// faster CPU.
//
// The reading at which the search begins can be recorded. The case says what follows it:
//
//   alone   nothing
//   thread  a second thread is made, and searches
//   clocks  so many readings of a clock that they are no longer recorded
//   race    a second thread searches, and only the body has made another one before
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static long rounds_per_step;
static unsigned long began;
static volatile unsigned long steps;
static pthread_barrier_t turn;

static void compute(long rounds) {
  static volatile unsigned long result;
  unsigned long value = result;
  for (long i = 0; i < rounds; ++i) value = value * value + 1;
  result = value;
}

static void search(void) {
  for (; __builtin_ia32_rdtsc() - began < 1UL << 32; ++steps) compute(rounds_per_step);
}

// This would take minutes if the counter still stopped the thread after a recovery.
static void poll_counter(void) {
  for (int i = 0; i < 10000000; ++i) __asm__ volatile("rdtsc" : : : "rax", "rdx");
}

static void* help(void* unused) {
  search();
  pthread_barrier_wait(&turn);
  pthread_barrier_wait(&turn);
  poll_counter();
  return unused;
}

static void* do_nothing(void* unused) { return unused; }

int main(int argc, char** argv) {
  if (argc != 3) return 2;
  const int has_race = strcmp(argv[1], "race") == 0;
  const int has_thread = has_race || strcmp(argv[1], "thread") == 0;
  rounds_per_step = strtol(argv[2], NULL, 10);
  setlinebuf(stdout);
  pthread_barrier_init(&turn, NULL, 2);
  // What stops a thread for the replay is to leave this as it is.
  sigset_t blocked;
  sigfillset(&blocked);
  sigprocmask(SIG_BLOCK, &blocked, NULL);
  getchar();
  printf("%lu\n", (unsigned long)&steps);
  getchar();

  const int is_replay = steps == 0;
  compute(is_replay ? 1500000000 : 300000000);
  steps = 0;
  began = __builtin_ia32_rdtsc();
  for (int i = 0; i < 20000 && strcmp(argv[1], "clocks") == 0; ++i)
    clock_gettime(CLOCK_MONOTONIC, &(struct timespec){0});
  pthread_t thread = 0;
  if (has_race && !is_replay) {
    pthread_create(&thread, NULL, do_nothing, NULL);
    pthread_join(thread, NULL);
  }
  if (has_thread) {
    pthread_create(&thread, NULL, help, NULL);
    pthread_barrier_wait(&turn);
  } else {
    search();
  }
  puts("over");
  getchar();

  if (has_thread) {
    pthread_barrier_wait(&turn);
    pthread_join(thread, NULL);
  }
  poll_counter();
  sigprocmask(SIG_BLOCK, NULL, &blocked);
  printf("%lu\n", steps);
  return !sigismember(&blocked, SIGSEGV);
}

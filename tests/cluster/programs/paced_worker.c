// paced_worker CASE: a worker computes while the main thread makes ten calls about a file.
//
// It answers the first line with the address of a flag, and begins at the second. The flag is to be
// set from outside, so that a replay goes at another pace than the lost body. At the end of its
// input it prints the worker's steps.
//
//   crowded, slow            the lost body sleeps or computes before each call; its worker is idle
//   alarm, timeout, command  with that pending, the lost body lets its worker make 100 steps; a
//                            replay first computes as much, as it would on a slower CPU
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { kCalls = 10, kStepsPerCall = 10, kStepUs = 10000, kLimitSeconds = 600 };

static const char* chosen;
static long rounds_per_step = 5000000;
static volatile bool is_lost;
static atomic_bool is_over;
static atomic_int steps;
static sem_t start;

static bool is_case(const char* name) { return strcmp(chosen, name) == 0; }
static bool has_limit(void) { return !is_case("crowded") && !is_case("slow"); }

static void compute(int count) {
  static atomic_ulong result;
  unsigned long value = result;
  for (long i = 0; i < count * rounds_per_step; ++i) value = value * value + 1;
  result = value;
}

static void* work(void* unused) {
  sem_wait(&start);
  for (; !is_over && (has_limit() || !is_lost); ++steps) compute(1);
  sem_wait(&start);
  return unused;
}

static void* await_limit(void* unused) {
  int ends[2];
  char command;
  if (is_case("command") && pipe(ends) == 0 && read(ends[0], &command, 1) > 0) return unused;
  sem_t never;
  sem_init(&never, 0, 0);
  sem_timedwait(&never, &(struct timespec){.tv_sec = time(NULL) + kLimitSeconds});
  return unused;
}

static void delay_call(int call) {
  if (is_case("crowded")) usleep(kStepsPerCall * kStepUs);
  if (is_case("slow")) compute(kStepsPerCall);
  while (has_limit() && steps < call * kStepsPerCall) usleep(kStepUs);
}

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  chosen = argv[1];
  setlinebuf(stdout);
  const clock_t began = clock();
  compute(kStepsPerCall);
  rounds_per_step = rounds_per_step * kStepsPerCall * kStepUs / (clock() - began);
  sem_init(&start, 0, 0);
  pthread_t thread;
  pthread_create(&thread, NULL, work, NULL);
  if (is_case("timeout") || is_case("command")) pthread_create(&thread, NULL, await_limit, NULL);
  getchar();
  printf("%lu\n", (unsigned long)&is_lost);
  getchar();

  if (is_case("alarm")) alarm(kLimitSeconds);
  // So that neither body uses twice the CPU time of the other.
  compute(2 * kCalls * kStepsPerCall);
  if (has_limit() && !is_lost) compute(kCalls * kStepsPerCall);
  sem_post(&start);
  for (int call = 1; call <= kCalls; ++call) {
    if (is_lost) delay_call(call);
    stat("/", &(struct stat){0});
  }
  is_over = true;
  puts("over");
  getchar();
  printf("%d\n", steps);
  return 0;
}

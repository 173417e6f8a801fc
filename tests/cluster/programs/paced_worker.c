// paced_worker CASE: a worker computes while the main thread makes ten calls, which its node
// answers: it writes to a file.
//
// It answers the first line with the address of two flags, and begins at the second. The first flag
// is to be set from outside, so that a replay goes at another pace than the lost body. The other
// one tells that the calls have been made. At the end of its input it prints the worker's steps.
//
// With "crowded" or "slow", the lost body sleeps or computes before each call; its worker is idle.
// Otherwise the lost body lets its worker make 100 steps during the calls, and a replay first
// computes as much, as it would on a slower CPU. The case says what then ends the work:
//
//   alarm        one that is set after the calls
//   older-alarm  one that was set before the first line
//   timerfd      likewise, but it is read
//   signal       SIGALRM from another process
//   deadline     a reading of the clock
//   input        its end
//   timeout      nothing, but another thread waits for one
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

enum { kCalls = 10, kStepsPerCall = 10, kStepUs = 10000, kLimitSeconds = 600 };

static const char* chosen;
static long rounds_per_step = 5000000;
static volatile struct { bool is_lost, has_called; } flags;
static atomic_bool is_over;
static atomic_int steps;
static sem_t start, rung;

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
  const int most_if_lost = has_limit() ? kCalls * kStepsPerCall : 0;
  for (; !is_over && (!flags.is_lost || steps < most_if_lost); ++steps) compute(1);
  for (;;) sem_wait(&start);
  return unused;
}

static void ring(int signal) {
  (void)signal;
  sem_post(&rung);
}

static void* await_timeout(void* unused) {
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

static void write_byte(int file) {
  if (write(file, "", 1) != 1) _exit(1);
}

static void await_limit(int timer) {
  unsigned long rings = 0;
  if (is_case("timerfd") && read(timer, &rings, sizeof rings) < 0) _exit(1);
  if (is_case("deadline") && time(NULL) == 0) _exit(1);
  if (is_case("older-alarm")) sigsuspend(&(sigset_t){0});
  if (is_case("alarm") || is_case("signal"))
    while (sem_wait(&rung) != 0) continue;
}

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  chosen = argv[1];
  setlinebuf(stdout);
  const clock_t began = clock();
  compute(kStepsPerCall);
  rounds_per_step = rounds_per_step * kStepsPerCall * kStepUs / (clock() - began);
  sem_init(&start, 0, 0);
  sem_init(&rung, 0, 0);
  signal(SIGALRM, ring);
  if (is_case("older-alarm")) {
    // How long the test takes is not known, so it stays pending until it is wanted.
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, NULL);
    alarm(1);
  }
  const int timer = timerfd_create(CLOCK_MONOTONIC, 0);
  timerfd_settime(timer, 0, &(struct itimerspec){.it_value.tv_sec = 1}, NULL);
  pthread_t thread;
  pthread_create(&thread, NULL, work, NULL);
  if (is_case("timeout")) pthread_create(&thread, NULL, await_timeout, NULL);
  getchar();
  printf("%lu\n", (unsigned long)&flags);
  getchar();

  const int file = open("/tmp/paced_worker", O_WRONLY | O_CREAT | O_TRUNC, 0600);
  for (int i = 0; i < kCalls; ++i) write_byte(file);  // until they are collected
  // So that neither body uses twice the CPU time of the other.
  compute(2 * kCalls * kStepsPerCall);
  if (has_limit() && !flags.is_lost) compute(kCalls * kStepsPerCall);
  sem_post(&start);
  for (int call = 1; call <= kCalls; ++call) {
    if (flags.is_lost) delay_call(call);
    write_byte(file);
  }
  flags.has_called = true;
  if (is_case("alarm")) ualarm(kStepUs, 0);
  await_limit(timer);
  is_over = !is_case("input");
  puts("over");
  getchar();
  printf("%d\n", steps);
  return 0;
}

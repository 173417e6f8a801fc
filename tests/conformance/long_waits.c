/* covers: calls=clock_nanosleep,rt_sigsuspend,poll,read kind=forwarded; breaks-when: a signal that
   comes long after a call has begun does not end it, or has it made anew, as it does at once */
#include <poll.h>
#include <sys/time.h>

#include "conform.h"

enum { kLong = 130 };  // ms: by then a guest has its thread wait in a stop (kLongCall)

static int ends[2];
static volatile int signals;
static volatile bool speaks;
static void handler(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)info, (void)context;
  ++signals;
  if (speaks && write(ends[1], "x", 1) != 1) signals = -1;
}

static int sleeps(void) {
  struct timespec sleep_for = spec_of(100 * kSecond), left = {0};
  const int result = clock_nanosleep(CLOCK_MONOTONIC, 0, &sleep_for, &left);
  CHECK(ns_of(left) > 50 * kSecond && ns_of(left) <= 100 * kSecond, "what is left");
  return result;
}
static int suspends(void) {
  sigset_t alarm, before, now;
  sigemptyset(&alarm);
  sigaddset(&alarm, SIGALRM);
  MUST(sigprocmask(SIG_BLOCK, &alarm, &before));
  const int result = sigsuspend(&before);
  const int error = errno;
  MUST(sigprocmask(SIG_SETMASK, &before, &now));
  CHECK(result == -1 && sigismember(&now, SIGALRM) == 1, "the mask is not as it was");
  return error;
}
static int polls(void) {
  struct pollfd fd = {.fd = ends[0], .events = POLLIN};
  return poll(&fd, 1, -1) == -1 ? errno : 0;
}
// What it waits for comes from the handler: it has to go on after that.
static int reads(void) {
  char byte = 0;
  speaks = true;
  const ssize_t got = read(ends[0], &byte, 1);
  speaks = false;
  return got == 1 && byte == 'x' ? EINTR : 0;
}

int main(int argc, char** argv) {
  static int (*const waits[])(void) = {sleeps, suspends, polls, reads};
  conform_begin(argc, argv, "long_waits");
  MUST(pipe(ends));
  conform_ready();
  while (conform_next()) {
    int (*const wait)(void) = waits[conform.round % 4];
    on_signal(SIGALRM, handler, wait == reads ? SA_RESTART : 0);
    signals = 0;
    // Repeating, in case the first comes before the call begins; but there is to be one byte only.
    const struct itimerval timer = {.it_value.tv_usec = kLong * 1000,
                                    .it_interval.tv_usec = wait == reads ? 0 : kLong * 1000};
    const struct itimerval off = {0};
    const int64_t start = now(CLOCK_MONOTONIC);
    MUST(setitimer(ITIMER_REAL, &timer, NULL));
    const int ended_by = wait();
    const int64_t took = now(CLOCK_MONOTONIC) - start;
    MUST(setitimer(ITIMER_REAL, &off, NULL));
    CHECK(seen(ended_by) == EINTR, "it gave %d", ended_by);
    CHECK(signals >= 1, "no handler ran");
    // Away, the clock is ahead by up to a round trip: a wait that ends at home seems that much
    // shorter.
    CHECK(took >= (kLong - 5) * kMs && took < kLong * kMs + kLate, "it took %lld us",
          (long long)took / 1000);
  }
  return conform_end();
}

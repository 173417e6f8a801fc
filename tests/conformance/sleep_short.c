/* covers: calls=nanosleep,poll,ppoll,pselect6,select,setitimer kind=forwarded; breaks-when: a sleep
   that is short enough for the other node to time it ends early, is not ended by a signal from
   home, or has the wrong time left then */
#include <poll.h>
#include <sys/select.h>
#include <sys/time.h>

#include "conform.h"

static volatile int signals;
static void handler(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)info, (void)context;
  ++signals;
}

static long sleep_in_way(int way, int ms) {
  struct timespec time = spec_of(ms * kMs);
  struct timeval coarse = {.tv_usec = ms * 1000};
  switch (way) {
    case 0:
      return syscall(SYS_nanosleep, &time, NULL);
    case 1:
      return syscall(SYS_poll, NULL, 0, ms);
    case 2:
      return syscall(SYS_ppoll, NULL, 0, &time, NULL, 8);
    case 3:
      return syscall(SYS_pselect6, 0, NULL, NULL, NULL, &time, NULL);
    default:
      return syscall(SYS_select, 0, NULL, NULL, NULL, &coarse);
  }
}

// A sleep may be over before a signal that is late. Then it is the next one's turn.
static void sleep_until_signal(void) {
  const int64_t length = 900 * kMs, end = now(CLOCK_MONOTONIC) + kLate;
  const struct itimerval timer = {.it_value.tv_usec = 9000, .it_interval.tv_usec = 30000},
                         off = {0};
  MUST(setitimer(ITIMER_REAL, &timer, NULL));
  for (long result = 0; result == 0;) {
    struct timespec sleep_for = spec_of(length), left = {0};
    const int before = signals;
    const int64_t start = now(CLOCK_MONOTONIC);
    CHECK(start < end, "no signal ends it");
    result = syscall(SYS_nanosleep, &sleep_for, &left);
    const int64_t took = now(CLOCK_MONOTONIC) - start;
    CHECK(result == 0 || (errno == EINTR && signals > before), "an error without a signal");
    // The kernel counts the timer's slack as time left.
    CHECK(ns_of(left) <= length + kMs && ns_of(left) >= length - took,
          "%lld us are left after %lld", (long long)ns_of(left) / 1000, (long long)took / 1000);
  }
  MUST(setitimer(ITIMER_REAL, &off, NULL));
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "sleep_short");
  on_signal(SIGALRM, handler, 0);
  conform_ready();
  while (conform_next()) {
    for (int way = 0; way < 5; ++way) {
      const int64_t start = now(CLOCK_MONOTONIC);
      const long result = sleep_in_way(way, 8);
      const int64_t took = now(CLOCK_MONOTONIC) - start;
      CHECK(seen(result) == 0, "way %d gives %ld", way, result);
      CHECK(took >= 8 * kMs && took < kLate, "way %d took %lld us", way, (long long)took / 1000);
    }
    sleep_until_signal();
  }
  return conform_end();
}

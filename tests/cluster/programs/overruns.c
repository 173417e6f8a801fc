// overruns: prints numbered lines, each with how many signals of a timer it has got so far, until
// it is ended by a signal. The timer is set when SIGUSR1 comes. Its signal is blocked most of the
// time, so that there are overruns. Its handler says what is wrong if timer_getoverrun(2) tells of
// another signal than the one that it has got.
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static timer_t timer;
static volatile sig_atomic_t got;

static void on_expiry(int number, siginfo_t* info, void* context) {
  const int overruns = timer_getoverrun(timer);
  if (overruns != info->si_overrun) {
    char line[80];
    const int length = snprintf(line, sizeof line, "wrong: signal %d has %d, timer_getoverrun %d\n",
                                (int)got, info->si_overrun, overruns);
    if (write(STDOUT_FILENO, line, (size_t)length) < 0) abort();
  }
  // On a busy machine it would never get out of its handlers, and be brought home for that.
  if (++got % 8 == 0) sigaddset(&((ucontext_t*)context)->uc_sigmask, number);
}

static void set_timer(int number) {
  (void)number;
  const struct itimerspec often = {{0, 1000000}, {0, 1000000}};
  timer_settime(timer, 0, &often, NULL);
}

int main(void) {
  const struct sigaction expiry = {.sa_sigaction = on_expiry, .sa_flags = SA_RESTART | SA_SIGINFO};
  const struct sigaction start = {.sa_handler = set_timer, .sa_flags = SA_RESTART};
  struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGRTMIN + 1};
  sigaction(SIGRTMIN + 1, &expiry, NULL);
  sigaction(SIGUSR1, &start, NULL);
  timer_create(CLOCK_MONOTONIC, &event, &timer);
  setvbuf(stdout, NULL, _IOLBF, 0);
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGRTMIN + 1);
  const struct timespec pause = {0, 21000000};
  for (unsigned n = 0;; ++n) {
    sigprocmask(SIG_BLOCK, &signals, NULL);
    printf("%u %d\n", n, (int)got);
    nanosleep(&pause, NULL);
    sigprocmask(SIG_UNBLOCK, &signals, NULL);
  }
}

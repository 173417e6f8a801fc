/* covers: calls=rt_sigtimedwait,kill kind=either; breaks-when: a blocked signal that would be
   ignored, as SIGCHLD is for who reads it from a signalfd, waits no more after a move */
#include "conform.h"

int main(int argc, char** argv) {
  conform_begin(argc, argv, "sig_ignored_waits");
  static const int signals[] = {SIGUSR2, SIGCHLD, SIGWINCH};
  enum { kSignals = sizeof signals / sizeof *signals };
  // With more in it than the kernel keeps.
  struct sigaction ignore = {.sa_handler = SIG_IGN, .sa_flags = SA_INTERRUPT};
  sigfillset(&ignore.sa_mask);
  sigset_t all;
  sigemptyset(&all);
  for (int i = 0; i < kSignals; ++i) sigaddset(&all, signals[i]);
  MUST(sigprocmask(SIG_BLOCK, &all, NULL));
  for (int i = 0; i < kSignals; ++i) MUST(kill(getpid(), signals[i]));
  conform_ready();
  while (conform_next()) {
    for (int i = 0; i < kSignals; ++i)
      CHECK(seen(sigtimedwait(&all, NULL, &(struct timespec){0})) == signals[i], "signal %d",
            signals[i]);
    MUST(sigaction(SIGUSR2, &ignore, NULL));
    for (int i = 0; i < kSignals; ++i) MUST(kill(getpid(), signals[i]));
  }
  return conform_end();
}

/* covers: calls=unshare kind=comehome; calls=vfork kind=forwarded; moves=away; breaks-when: a child
   of vfork that takes its parent home does not go on where it was, or its parent does not wait */
#include <sched.h>

#include "conform.h"

static volatile int steps;
static volatile pid_t handled_by;

static void handler(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)context;
  handled_by = info->si_pid == getpid() ? getpid() : -1;
}

// Only home can make the call, or run a child's handler.
static pid_t start_child(bool by_signal) {
  const pid_t child = vfork();
  if (child != 0) return child;
  ++steps;
  signal(SIGHUP, SIG_IGN);
  if (by_signal ? raise(SIGUSR1) != 0 || handled_by != getpid() : unshare(0) != 0) _exit(1);
  pause_ms(20);
  ++steps;
  execl("/bin/sh", "sh", "-c", "kill -HUP $$; exit 7", NULL);
  _exit(2);
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "proc_vfork_home");
  on_signal(SIGUSR1, handler, 0);
  conform_ready();
  while (conform_next()) {
    if (conform.round % 8 != 4) continue;
    steps = 0;
    const pid_t child = MUST(start_child(conform.round % 24 == 4));
    CHECK(seen(steps) == 2, "the parent went on after %d steps", steps);
    int status;
    CHECK(waitpid(child, &status, 0) == child && status == 7 << 8, "status %x", status);
  }
  return conform_end();
}

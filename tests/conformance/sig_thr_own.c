/* covers: calls=tgkill,kill,rt_sigpending kind=forwarded; breaks-when: a signal between running
   threads has other information than at home, or one that its handler blocks is not pending until
   that returns */
#include "threads.h"

static atomic_int worker_id, entered, may_return, left, others, done;

static void on_own(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)context;
  CHECK(gettid() == atomic_load(&worker_id), "the wrong thread handles it");
  CHECK(info->si_code == SI_TKILL && info->si_pid == conform.pid && info->si_uid == geteuid(),
        "code %d, pid %d, uid %d", info->si_code, info->si_pid, info->si_uid);
  const int turn = atomic_fetch_add(&entered, 1) + 1;
  await_count(&may_return, turn, "leave to return");
  atomic_fetch_add(&left, 1);
}

static void on_other(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)info, (void)context;
  CHECK(atomic_load(&entered) == atomic_load(&left), "it comes inside the handler that blocks it");
  atomic_fetch_add(&others, 1);
}

static void* worker(void* argument) {
  sigset_t none;
  sigemptyset(&none);
  WORKS(pthread_sigmask(SIG_SETMASK, &none, NULL));
  atomic_store(&worker_id, gettid());
  while (!atomic_load(&done)) pause_ms(2);
  return argument;
}

static bool is_pending(int signo) {
  sigset_t pending;
  MUST(sigpending(&pending));
  return sigismember(&pending, signo);
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "sig_thr_own");
  struct sigaction action = {.sa_sigaction = on_own, .sa_flags = SA_SIGINFO};
  sigaddset(&action.sa_mask, SIGUSR2);
  MUST(sigaction(SIGURG, &action, NULL));
  on_signal(SIGUSR2, on_other, 0);
  WORKS(pthread_sigmask(SIG_BLOCK, &action.sa_mask, NULL));
  const pthread_t thread = thread_start(worker, NULL);
  await_count(&worker_id, 1, "the thread");
  conform_ready();
  int sent = 0, others_sent = 0;
  while (conform_next()) {
    for (int n = 0; n < 4; ++n) {
      const bool with_other = n == 3;
      if (n < 2) atomic_store(&may_return, sent + 1);
      MUST(syscall(SYS_tgkill, getpid(), atomic_load(&worker_id), SIGURG));
      await_count(&entered, ++sent, "handlers");
      if (with_other) {
        MUST(kill(getpid(), SIGUSR2));
        CHECK(is_pending(SIGUSR2), "what all threads block is not pending");
        ++others_sent;
      }
      atomic_store(&may_return, sent);
      await_count(&left, sent, "returns");
      await_count(&others, others_sent, "other signals");
    }
    CHECK(seen(atomic_load(&entered)) == sent, "%d handlers for %d", atomic_load(&entered), sent);
  }
  atomic_store(&done, 1);
  WORKS(pthread_join(thread, NULL));
  return conform_end();
}

/* covers: calls=vfork,getpid,gettid,execve kind=forwarded; moves=away; breaks-when: a child of
   vfork while away has its parent's ids, signals or descriptors, or not its memory */
#include "conform.h"

static volatile struct {
  pid_t pid, tid, parent;
  int exec_error;
  bool had_handler, had_mask;
  char* mapped;
} child_saw;
static volatile sig_atomic_t handled;

static void handler(int signo, siginfo_t* info, void* context) {
  (void)signo, (void)info, (void)context;
  ++handled;
}

// What it changes of its signals and descriptors is its own.
static void look_around(int fd) {
  child_saw.pid = getpid();
  child_saw.tid = gettid();
  child_saw.parent = getppid();
  struct sigaction before, by_default = {.sa_handler = SIG_DFL};
  child_saw.had_handler =
      sigaction(SIGUSR1, &by_default, &before) == 0 && before.sa_sigaction == handler;
  sigset_t none, mask;
  sigemptyset(&none);
  child_saw.had_mask = sigprocmask(SIG_SETMASK, &none, &mask) == 0 && sigismember(&mask, SIGUSR2);
  signal(SIGHUP, SIG_IGN);
  raise(SIGHUP);
  close(fd);
  child_saw.mapped = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  child_saw.mapped[0] = 'c';
  execl("/nonexistent/program", "program", NULL);
  child_saw.exec_error = errno;
}

enum Ending { kExit, kSignal, kExec, kEndings };

static pid_t start_child(enum Ending ending, int fd) {
  const pid_t child = vfork();
  if (child != 0) return child;
  look_around(fd);
  if (ending == kSignal) raise(SIGUSR1);
  if (ending == kExec) execl("/bin/sh", "sh", "-c", "kill -HUP $$; kill -USR2 $$", NULL);
  _exit(conform.round % 100);
}

static void check_parent(int fd) {
  sigset_t mask;
  MUST(sigprocmask(SIG_BLOCK, NULL, &mask));
  CHECK(sigismember(&mask, SIGUSR2), "the parent's mask");
  struct sigaction action;
  MUST(sigaction(SIGHUP, NULL, &action));
  CHECK(action.sa_handler == SIG_DFL, "the parent ignores SIGHUP");
  handled = 0;
  raise(SIGUSR1);
  CHECK(handled == 1, "the parent's handler ran %d times", handled);
  MUST(fcntl(fd, F_GETFD));
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "proc_vfork");
  on_signal(SIGUSR1, handler, 0);
  signal(SIGHUP, SIG_DFL);
  sigset_t blocked;
  sigemptyset(&blocked);
  sigaddset(&blocked, SIGUSR2);
  MUST(sigprocmask(SIG_BLOCK, &blocked, NULL));
  const int fd = MUST(open("/dev/null", O_RDONLY));
  conform_ready();
  while (conform_next()) {
    const enum Ending ending = conform.round % kEndings;
    child_saw.exec_error = 0;
    const pid_t child = MUST(start_child(ending, fd));
    CHECK(seen(child_saw.pid) == child && child_saw.tid == child, "the child's ids");
    CHECK(child_saw.parent == conform.pid && getpid() == conform.pid, "the parent's id");
    CHECK(child_saw.had_handler && child_saw.had_mask, "what the child inherits");
    CHECK(child_saw.exec_error == ENOENT, "the child's exec gave %d", child_saw.exec_error);
    CHECK(child_saw.mapped[0] == 'c', "the child's mapping");
    MUST(munmap(child_saw.mapped, 4096));
    int status;
    CHECK(waitpid(child, &status, 0) == child, "waitpid");
    const int wanted[kEndings] = {conform.round % 100 << 8, SIGUSR1, SIGUSR2};
    CHECK(status == wanted[ending], "status %x", status);
    check_parent(fd);
  }
  return conform_end();
}

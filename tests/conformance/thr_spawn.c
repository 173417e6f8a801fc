/* covers: calls=clone3,clone,execve kind=forwarded; moves=away; breaks-when: threads that spawn
   programs at once while away mix up their children, or lose an error or a pidfd */
#include <spawn.h>

#include "threads.h"

enum { kThreads = 3 };

static void spawn_shell(int number) {
  int ends[2];
  MUST(pipe2(ends, O_CLOEXEC));
  posix_spawn_file_actions_t files;
  WORKS(posix_spawn_file_actions_init(&files));
  WORKS(posix_spawn_file_actions_adddup2(&files, ends[1], STDOUT_FILENO));
  WORKS(posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0));
  posix_spawnattr_t attributes;
  WORKS(posix_spawnattr_init(&attributes));
  WORKS(posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP));
  char variable[30], line[40] = "", wanted[40];
  snprintf(variable, sizeof variable, "NUMBER=%d", number);
  char* const environment[] = {variable, NULL};
  char* const words[] = {"sh", "-c", "echo $NUMBER $$ $PPID", NULL};
  pid_t child;
  GIVES(ENOENT, posix_spawnp(&child, "no-such-program", &files, &attributes, words, environment));
  WORKS(posix_spawnp(&child, "sh", &files, &attributes, words, environment));
  CHECK(getpgid(child) == child, "its process group");
  MUST(close(ends[1]));
  MUST(read(ends[0], line, sizeof line - 1));
  MUST(close(ends[0]));
  snprintf(wanted, sizeof wanted, "%d %d %d\n", (int)seen(number), child, conform.pid);
  CHECK(strcmp(line, wanted) == 0, "it said %s", line);
  int status;
  CHECK(waitpid(child, &status, 0) == child && status == 0, "status %x", status);
  WORKS(posix_spawn_file_actions_destroy(&files));
}

static int end_with(void* number) { _exit((int)unboxed(number)); }

// As Go finds out whether there are pidfds: no signal tells of this child's end.
static void clone_with_pidfd(int number) {
  char stack[16384] __attribute__((aligned(16)));
  int pidfd = -1;
  const int flags = CLONE_VM | CLONE_VFORK | CLONE_PIDFD;
  const pid_t child = MUST(clone(end_with, stack + sizeof stack, flags, boxed(number), &pidfd));
  siginfo_t info;
  MUST(waitid(P_PIDFD, (id_t)pidfd, &info, WEXITED | (int)__WCLONE));
  CHECK(info.si_pid == child && info.si_status == number, "status %d", info.si_status);
  MUST(close(pidfd));
}

static void part(int who, int round) {
  spawn_shell(round * kThreads + who);
  clone_with_pidfd(round % 50 + who);
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "thr_spawn");
  // It would wake a thread that waits, and one that then goes on with its wait cannot leave home.
  sigset_t of_children;
  sigemptyset(&of_children);
  sigaddset(&of_children, SIGCHLD);
  MUST(sigprocmask(SIG_BLOCK, &of_children, NULL));
  crew_start(kThreads, part);
  conform_ready();
  while (conform_next())
    if (conform.round % 4 == 2) crew_round();
  crew_end();
  return conform_end();
}

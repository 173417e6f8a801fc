// pair FLAGS [leaderless]: prints its pid. At a line of its input, makes a second process by
// clone(2) with these flags and prints that one's pid. At the end of its input the second stores
// 42, and the first prints what it sees there. With "leaderless" a thread does that, and the
// second's main thread has exited.
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { kStackBytes = 1 << 16 };
static _Alignas(16) char stacks[2][kStackBytes];
static volatile int answer;

static int store_at_end(void* unused) {
  char byte = 0;
  (void)unused;
  if (syscall(SYS_read, STDIN_FILENO, &byte, 1) == 0) answer = 42;
  return 0;
}

static int leave_to_thread(void* unused) {
  const int flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD;
  return clone(store_at_end, stacks[1] + kStackBytes, flags, unused) < 0;
}

int main(int argc, char** argv) {
  if (argc < 2) return 2;
  setbuf(stdout, NULL);
  printf("%d\n", getpid());
  getchar();
  const int flags = (int)strtoul(argv[1], NULL, 0) | SIGCHLD;
  printf("%d\n",
         clone(argc > 2 ? leave_to_thread : store_at_end, stacks[0] + kStackBytes, flags, NULL));
  int status = 1;
  wait(&status);
  printf("%d\n", answer);
  return status != 0;
}

// filtered ACTION NUMBER...: installs a seccomp filter that answers these calls with ACTION, a
// SECCOMP_RET_ value. Then prints its pid, and for each line of its input:
//   a number  makes that call, and prints its errno
//   vfork N   the same in a child of vfork(2)
//   sleep     sleeps until SIGUSR1, and prints the errno
//   fill      writes 1 MiB to standard error in one call, and prints the result
//   thread    the same in a second thread
//   work      makes a thread and handles a signal, and prints 0
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

static volatile int outcome;

static void on_signal(int number) { outcome -= number; }

static void* signal_self(void* unused) {
  raise(SIGUSR1);
  return unused;
}

static void* fill(void* unused) {
  static char zeros[1 << 20];
  outcome = (int)write(STDERR_FILENO, zeros, sizeof zeros);
  return unused;
}

static void make_call(const char* number) {
  outcome = syscall(strtol(number, NULL, 10), 0, 0, 0, 0, 0, 0) < 0 ? errno : 0;
}

int main(int argc, char** argv) {
  static struct sock_filter code[BPF_MAXINSNS] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0)};
  struct sock_fprog program = {1, code};
  for (int i = 2; i < argc; ++i) {
    code[program.len++] =
        (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ, strtoul(argv[i], NULL, 0), 0, 1);
    code[program.len++] = (struct sock_filter)BPF_STMT(BPF_RET, strtoul(argv[1], NULL, 0));
  }
  code[program.len++] = (struct sock_filter)BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW);
  setbuf(stdin, NULL);
  setbuf(stdout, NULL);
  signal(SIGUSR1, on_signal);
  const pid_t pid = getpid();
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) ||
      prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program))
    return 1;
  printf("%d\n", pid);
  for (char line[32]; fgets(line, sizeof line, stdin); printf("%d\n", outcome)) {
    pthread_t thread;
    outcome = SIGUSR1;
    if (line[0] == 'w') {
      if (pthread_create(&thread, NULL, signal_self, NULL) == 0) pthread_join(thread, NULL);
    } else if (line[0] == 'f') {
      fill(NULL);
    } else if (line[0] == 't') {
      if (pthread_create(&thread, NULL, fill, NULL) == 0) pthread_join(thread, NULL);
    } else if (line[0] == 's') {
      outcome = usleep(1000000000) < 0 ? errno : 0;
    } else if (line[0] != 'v') {
      make_call(line);
    } else if (vfork() == 0) {
      make_call(line + sizeof "vfork");
      _exit(0);
    } else {
      wait(NULL);
    }
  }
  return 0;
}

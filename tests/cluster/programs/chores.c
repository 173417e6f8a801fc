// Repeats each line that it reads, after a second thread has done one of a runtime's chores a
// number of times that no two runs share. A line names the chore: probe, fault or poll. For
// "print", either thread may be the one that repeats it.
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { kPage = 4096 };
static _Alignas(kPage) char guard[kPage];
static char line[32];
static pthread_barrier_t turn;
static int is_delegated;

static void open_guard(int signal) {
  sigset_t own;
  sigemptyset(&own);
  sigaddset(&own, signal);
  pthread_sigmask(SIG_UNBLOCK, &own, NULL);
  mprotect(guard, kPage, PROT_READ | PROT_WRITE);
}

static long now_us(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void do_chore(void) {
  if (strcmp(line, "probe\n") == 0) {
    char text[64];
    const int fd = open("/sys/devices/system/cpu/online", O_RDONLY);
    if (read(fd, text, sizeof text) <= 0 || close(fd) != 0) _exit(1);
  } else if (strcmp(line, "fault\n") == 0) {
    mprotect(guard, kPage, PROT_NONE);
    *(volatile char*)guard = 1;
  } else if (strcmp(line, "poll\n") == 0) {
    for (const long end = now_us() + 100; now_us() < end;) continue;
  }
}

static void* do_chores(void* unused) {
  for (;;) {
    pthread_barrier_wait(&turn);
    for (unsigned long left = 1 + __builtin_ia32_rdtsc() % 7; left > 0; --left) do_chore();
    if (is_delegated) fflush(stdout);
    pthread_barrier_wait(&turn);
  }
  return unused;
}

int main(void) {
  struct sigaction action = {.sa_handler = open_guard};
  sigfillset(&action.sa_mask);
  sigaction(SIGSEGV, &action, NULL);
  pthread_barrier_init(&turn, NULL, 2);
  pthread_t thread;
  pthread_create(&thread, NULL, do_chores, NULL);
  while (fgets(line, sizeof line, stdin) != NULL) {
    fputs(line, stdout);
    is_delegated = strcmp(line, "print\n") == 0 && __builtin_ia32_rdtsc() % 7 < 3;
    pthread_barrier_wait(&turn);
    pthread_barrier_wait(&turn);
    fflush(stdout);
  }
  return 0;
}

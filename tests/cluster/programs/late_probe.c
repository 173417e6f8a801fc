// Answers each line with the address of a flag, which stands for the outcome of a race. Unless that
// is set, a second thread first opens the overcommit policy's file: for the line "malloc" by
// shrinking its heap, for "program" by itself. The exit status is 0 only if it has done either.
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char line[32];
static pthread_barrier_t turn;
static volatile char skips_probe;
static int status = 1;

static void shrink_heap(void) {
  enum { kBlocks = 32, kBelowMmapThreshold = 64 << 10 };
  void* volatile blocks[kBlocks];
  for (int i = 0; i < kBlocks; ++i) blocks[i] = malloc(kBelowMmapThreshold);
  for (int i = 0; i < kBlocks; ++i) free(blocks[i]);
}

static void* probe(void* unused) {
  for (;;) {
    pthread_barrier_wait(&turn);
    if (!skips_probe && strcmp(line, "malloc\n") == 0) {
      shrink_heap();
      status = 0;
    } else if (!skips_probe && strcmp(line, "program\n") == 0) {
      status = close(open("/proc/sys/vm/overcommit_memory", O_RDONLY | O_CLOEXEC)) != 0;
    }
    pthread_barrier_wait(&turn);
  }
  return unused;
}

int main(void) {
  pthread_barrier_init(&turn, NULL, 2);
  pthread_t thread;
  pthread_create(&thread, NULL, probe, NULL);
  while (fgets(line, sizeof line, stdin) != NULL) {
    pthread_barrier_wait(&turn);
    pthread_barrier_wait(&turn);
    printf("%lu\n", (unsigned long)&skips_probe);
    fflush(stdout);
  }
  return status;
}

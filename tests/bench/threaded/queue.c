// Threads take items from a queue, and log each when it is done.
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

static atomic_int next;

static void* work(void* unused) {
  for (int item = next++; item < 300; item = next++) {
    unsigned long value = (unsigned long)item;
    for (long round = 0; round < 12000000; ++round) value = value * value + 1;
    printf("item %d gives %lu\n", item, value);
    fflush(stdout);
  }
  return unused;
}

int main(void) {
  pthread_t threads[3];
  for (int i = 0; i < 3; ++i) pthread_create(&threads[i], NULL, work, NULL);
  for (int i = 0; i < 3; ++i) pthread_join(threads[i], NULL);
}

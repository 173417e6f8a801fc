/* covers: calls=futex kind=forwarded; breaks-when: memory that a process shares with one that stays
   at home is not the same for both at every moment, or a lock or a semaphore in it lets two in, or
   wakes nobody */
#include <pthread.h>
#include <semaphore.h>

#include "conform.h"

enum { kTurns = 10 };

// What both work on, under the lock.
struct common {
  sem_t ours, theirs;
  pthread_mutex_t lock;
  int64_t turns;
  uint32_t counter;
  uint8_t narrow;
  double real;
  char text[100];
  int64_t time;
};

static struct common* in_memory;
static struct common* in_file;

static void work_on(struct common* c) {
  CHECK(pthread_mutex_lock(&c->lock) == 0, "lock");
  char text[sizeof c->text];
  memcpy(text, c->text, sizeof text);
  for (size_t i = 0; i < sizeof text; ++i) CHECK(text[i] == text[0], "half of another's text");
  memset(c->text, text[0] + 1, sizeof c->text);
  ++c->turns;
  c->real = c->real * 2 + 1;
  if (c->real > 1e9) c->real = 0;
  c->narrow ^= 0xff;
  int64_t time = now(CLOCK_MONOTONIC);
  CHECK(time >= c->time, "the clock of the other is ahead");
  c->time = time;
  CHECK(pthread_mutex_unlock(&c->lock) == 0, "unlock");
  __atomic_fetch_add(&c->counter, 1, __ATOMIC_SEQ_CST);
}

static void other(int in, int out) {
  (void)in, (void)out;
  for (struct common* c = in_memory;; c = c == in_memory ? in_file : in_memory) {
    while (sem_wait(&c->theirs) != 0) {
    }
    for (int i = 0; i < kTurns; ++i) work_on(c);
    sem_post(&c->ours);
  }
}

static struct common* map_common(int fd) {
  struct common* c = MUST(mmap(NULL, sizeof *c, PROT_READ | PROT_WRITE,
                               MAP_SHARED | (fd < 0 ? MAP_ANONYMOUS : 0), fd, 0));
  pthread_mutexattr_t shared;
  pthread_mutexattr_init(&shared);
  pthread_mutexattr_setpshared(&shared, PTHREAD_PROCESS_SHARED);
  pthread_mutex_init(&c->lock, &shared);
  MUST(sem_init(&c->ours, 1, 0));
  MUST(sem_init(&c->theirs, 1, 0));
  return c;
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "mem_shared_others");
  conform_dir();
  int file = MUST(open(in_dir("shared"), O_RDWR | O_CREAT, 0600));
  MUST(ftruncate(file, kPage));
  in_memory = map_common(-1);
  in_file = map_common(file);
  conform_helper(other);
  conform_ready();
  for (struct common* c = in_memory; conform_next(); c = c == in_memory ? in_file : in_memory) {
    MUST(sem_post(&c->theirs));
    for (int i = 0; i < kTurns; ++i) work_on(c);
    while (sem_wait(&c->ours) != 0) CHECK(errno == EINTR, "sem_wait");
    int64_t turns = 2 * kTurns * ((conform.round + 1) / 2);
    CHECK(seen(c->turns) == turns, "%lld turns", (long long)c->turns);
    CHECK(c->counter == turns, "%u counted", c->counter);
    CHECK(c->text[0] == (char)turns, "another text");
  }
  return conform_end();
}

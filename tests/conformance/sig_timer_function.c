/* covers: calls=rt_sigtimedwait kind=either; breaks-when: a timer that starts a function
   (SIGEV_THREAD), whose signal a thread of the C library waits for, stops after a move */
#include "threads.h"

static atomic_int rung, told;

static void ring(union sigval value) {
  atomic_store(&told, value.sival_int);
  atomic_fetch_add(&rung, 1);
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "sig_timer_function");
  struct sigevent event = {
      .sigev_notify = SIGEV_THREAD, .sigev_notify_function = ring, .sigev_value.sival_int = 7};
  struct itimerspec often = {.it_value = spec_of(kMs), .it_interval = spec_of(10 * kMs)};
  timer_t timer;
  MUST(timer_create(CLOCK_MONOTONIC, &event, &timer));
  MUST(timer_settime(timer, 0, &often, NULL));
  conform_ready();
  while (conform_next()) {
    await_count(&rung, atomic_load(&rung) + 1, "its function");
    CHECK(seen(atomic_load(&told)) == 7, "value %d", atomic_load(&told));
  }
  MUST(timer_delete(timer));
  return conform_end();
}

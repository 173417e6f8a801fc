/* Has the two rings of an event loop of libuv 1.45 to 1.48, and answers each line of its input:
 *   s  submits a read of its pipe to the polled ring     f  fills the pipe
 *   w  waits for that read, and prints what it has got   anything else: "ok"
 * The poller stays awake for argv[1] milliseconds, in which it needs no call to take an entry. */
#include <linux/io_uring.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

struct ring {
  struct io_uring_params params;
  int fd;
  char* queues;
  struct io_uring_sqe* entries;
};

static struct ring make_ring(unsigned entries, unsigned flags, unsigned idle_ms) {
  struct ring r = {.params = {.flags = flags, .sq_thread_idle = idle_ms}};
  r.fd = (int)syscall(SYS_io_uring_setup, entries, &r.params);
  r.queues = mmap(NULL, r.params.sq_off.array + entries * sizeof(unsigned), PROT_READ | PROT_WRITE,
                  MAP_SHARED, r.fd, IORING_OFF_SQ_RING);
  r.entries = mmap(NULL, entries * sizeof *r.entries, PROT_READ | PROT_WRITE, MAP_SHARED, r.fd,
                   IORING_OFF_SQES);
  if (r.queues == MAP_FAILED || r.entries == MAP_FAILED) exit(2);
  return r;
}

static atomic_uint* field(const struct ring* r, unsigned offset) {
  return (atomic_uint*)(r->queues + offset);
}

/* By a worker, which the kernel keeps as one more thread. */
static void submit_read(const struct ring* r, int fd, const struct iovec* into) {
  r->entries[0] = (struct io_uring_sqe){
      .opcode = IORING_OP_READV, .flags = IOSQE_ASYNC, .fd = fd, .addr = (size_t)into, .len = 1};
  ++*field(r, r->params.sq_off.tail);
  if (*field(r, r->params.sq_off.flags) & IORING_SQ_NEED_WAKEUP)
    syscall(SYS_io_uring_enter, r->fd, 0, 0, IORING_ENTER_SQ_WAKEUP, NULL, 0);
}

static void on_fault(int signal) { _exit(signal); }

int main(int argc, char** argv) {
  int ends[2];
  if (argc != 2 || pipe(ends) != 0) return 2;
  const struct ring polled = make_ring(64, IORING_SETUP_SQPOLL, strtoul(argv[1], NULL, 10));
  make_ring(256, 0, 0);
  /* A fault in P while the signal is blocked makes the kernel forget the handler. */
  sigset_t blocked;
  sigemptyset(&blocked);
  sigaddset(&blocked, SIGSEGV);
  signal(SIGSEGV, on_fault);
  sigprocmask(SIG_BLOCK, &blocked, NULL);
  setlinebuf(stdout);
  printf("%d\n", getpid());
  static char got[8];
  const struct iovec into = {got, sizeof got - 1};
  for (char line[8]; fgets(line, sizeof line, stdin);) {
    if (line[0] == 's') submit_read(&polled, ends[0], &into);
    if (line[0] == 'f' && write(ends[1], "data", 4) != 4) return 2;
    while (line[0] == 'w' &&
           *field(&polled, polled.params.cq_off.tail) != *field(&polled, polled.params.sq_off.tail))
      usleep(1000);
    puts(line[0] == 'w' ? got : "ok");
  }
  sigprocmask(SIG_BLOCK, NULL, &blocked);
  return signal(SIGSEGV, SIG_DFL) == on_fault && sigismember(&blocked, SIGSEGV) ? 0 : 3;
}

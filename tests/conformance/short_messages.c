/* covers: calls=sendmsg,recvmsg kind=forwarded; breaks-when: a move cuts short a sendmsg, or a
   recvmsg with MSG_WAITALL, that waits half done on a stream socket */
#include <sys/socket.h>

#include "conform.h"

enum { kParts = 10, kPart = 60000, kAll = kParts * kPart };

static int ends[2];
static char sent[kAll], got[kAll];

static void echo_slowly(int in, int out) {
  (void)in, (void)out;
  close(ends[0]);
  for (int step = 0;; step = (step + 1) % (2 * kParts)) {
    char* part = got + step % kParts * kPart;
    pause_ms(2);
    if (!(step < kParts ? receive_all(ends[1], part, kPart) : send_all(ends[1], part, kPart)))
      return;
  }
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "short_messages");
  MUST(socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
  conform_helper(echo_slowly);
  conform_ready();
  while (conform_next()) {
    for (long i = 0; i < kAll; ++i) sent[i] = (char)(i % 251 + conform.round);
    struct iovec from[] = {{sent, kAll / 2}, {sent + kAll / 2, kAll / 2}};
    struct iovec into[] = {{got, kAll / 3}, {got + kAll / 3, kAll - kAll / 3}};
    ssize_t n = sendmsg(ends[0], &(struct msghdr){.msg_iov = from, .msg_iovlen = 2}, 0);
    CHECK(seen(n) == kAll, "%zd bytes were sent", n);
    n = recvmsg(ends[0], &(struct msghdr){.msg_iov = into, .msg_iovlen = 2}, MSG_WAITALL);
    CHECK(n == kAll && memcmp(sent, got, kAll) == 0, "%zd bytes were received", n);
  }
  close(ends[0]);
  return conform_end();
}

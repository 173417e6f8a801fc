/* covers: calls=write,read kind=forwarded; memory=written; breaks-when: another process that reads
 * or writes the memory of the program, as MPI does, finds or leaves something else there than the
 * program has */
#include <sys/uio.h>

#include "conform.h"

enum { kSize = 300000 };

struct place {
  char* at;
  uint64_t read;   // the pattern that is there
  uint64_t write;  // the one that is to be there then
};

// Answers with the number of right bytes that it has read.
static void other(int in, int out) {
  static char bytes[kSize];
  struct place place;
  while (receive_all(in, &place, sizeof place)) {
    struct iovec here = {bytes, kSize}, there = {place.at, kSize};
    int64_t right = process_vm_readv(getppid(), &here, 1, &there, 1, 0) == kSize ? 0 : -1;
    for (int i = 0; i < kSize && right >= 0; ++i)
      right += bytes[i] == (char)pattern(place.read, (uint64_t)i);
    fill(bytes, kSize, place.write);
    // In the midst of a page, whose rest is the program's.
    here.iov_len = there.iov_len = kSize / 3;
    if (process_vm_writev(getppid(), &here, 1, &there, 1, 0) != kSize / 3) right = -2;
    if (!send_all(out, &right, sizeof right)) return;
  }
}

int main(int argc, char** argv) {
  conform_begin(argc, argv, "mem_seen");
  struct helper helper = conform_helper(other);
  char* memory = malloc(2 * kSize);
  conform_ready();
  while (conform_next()) {
    uint64_t seed = (uint64_t)conform.round;
    struct place place = {memory + conform.round * 1000, seed, seed + 1000};
    fill(place.at, kSize, place.read);
    CHECK(send_all(helper.to, &place, sizeof place), "the other is gone");
    int64_t right;
    CHECK(receive_all(helper.from, &right, sizeof right), "the other is gone");
    CHECK(seen(right) == kSize, "the other has read %lld right bytes", (long long)right);
    CHECK(filled(place.at, kSize / 3, place.write), "what the other has written");
    for (int i = kSize / 3; i < kSize; ++i)
      CHECK(place.at[i] == (char)pattern(place.read, (uint64_t)i), "byte %d beside that", i);
  }
  return conform_end();
}

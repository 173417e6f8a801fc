/* covers: calls=kill kind=either; breaks-when: a program that ignores SIGTRAP does not after a
   move, for which it is made to trap */
#include "conform.h"

int main(int argc, char** argv) {
  conform_begin(argc, argv, "sig_trap_ignored");
  signal(SIGTRAP, SIG_IGN);
  conform_ready();
  while (conform_next()) CHECK(seen(kill(getpid(), SIGTRAP)) == 0, "kill");
  return conform_end();
}

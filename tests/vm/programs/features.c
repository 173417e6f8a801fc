// features: asks the kernel for what a move needs of it, and prints a line "NAME yes" or "NAME no"
// for each.
#include <linux/kcmp.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static void tell(const char* name, bool is_there) {
  printf("%s %s\n", name, is_there ? "yes" : "no");
}

int main(void) {
  int* cleared_at_exit = NULL;
  unsigned size = 0;
  // A home: where a thread's end is announced, who shares descriptors, which timers there are.
  tell("PR_GET_TID_ADDRESS", prctl(PR_GET_TID_ADDRESS, &cleared_at_exit, 0, 0, 0) == 0);
  tell("kcmp", syscall(SYS_kcmp, getpid(), getpid(), KCMP_FILES, 0, 0) == 0);
  tell("timers", access("/proc/self/timers", R_OK) == 0);
  // A node with guests: to give them their heap and their clocks.
  tell("PR_SET_MM_MAP", prctl(PR_SET_MM, PR_SET_MM_MAP_SIZE, &size, 0, 0) == 0);
  tell("time_namespaces", access("/proc/self/ns/time", F_OK) == 0);
  return 0;
}

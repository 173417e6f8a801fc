// features: asks the kernel for what moves and tasks need, and prints a line "NAME yes" or "NAME
// no" for each.
#include <linux/kcmp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

static void tell(const char* name, bool is_there) {
  printf("%s %s\n", name, is_there ? "yes" : "no");
}

static bool ptrace_clears_flags(void) {
  const unsigned long long carry = 1;
  const pid_t child = fork();
  if (child < 0) return false;
  if (child == 0) _exit(ptrace(PTRACE_TRACEME, 0, 0, 0) == 0 ? raise(SIGSTOP) : 1);
  struct user_regs_struct registers = {0};
  waitpid(child, NULL, 0);
  ptrace(PTRACE_GETREGS, child, 0, &registers);
  registers.eflags |= carry;
  ptrace(PTRACE_SETREGS, child, 0, &registers);
  registers.eflags &= ~carry;
  ptrace(PTRACE_SETREGS, child, 0, &registers);
  const bool is_read = ptrace(PTRACE_GETREGS, child, 0, &registers) == 0;
  kill(child, SIGKILL);
  return is_read && (registers.eflags & carry) == 0;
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
  // Both: to restore a thread.
  tell("clearing_flags", ptrace_clears_flags());
  // A node with tasks: to give the children of each their own pids.
  tell("ns_last_pid", access("/proc/sys/kernel/ns_last_pid", F_OK) == 0);
  return 0;
}

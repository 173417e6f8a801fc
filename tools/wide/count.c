// Preloaded into a program that start.c knows to count CPUs for its worker processes. The program
// is told the cluster's. Its libraries are not, since they count for their threads.
#undef _FORTIFY_SOURCE  // it would define open() itself
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include "tools/wide/wide.h"

// glibc exports these under a second name. dlsym(3) has been in libc only since 2.34.
long system_sysconf(int name) __asm__("__sysconf");
FILE* system_fopen(const char* path, const char* mode) __asm__("_IO_fopen");

static bool is_in_program(const void* address) {
  const Elf64_Phdr* const headers = (const Elf64_Phdr*)getauxval(AT_PHDR);
  uintptr_t base = 0;
  for (size_t i = 0; i < getauxval(AT_PHNUM); ++i) {
    // This entry comes before those that are loaded (elf(5)).
    if (headers[i].p_type == PT_PHDR) base = (uintptr_t)headers - headers[i].p_vaddr;
    if (headers[i].p_type == PT_LOAD &&
        (uintptr_t)address - base - headers[i].p_vaddr < headers[i].p_memsz)
      return true;
  }
  return false;
}

static int read_affinity(pid_t pid, size_t size, cpu_set_t* set) {
  const long written = syscall(SYS_sched_getaffinity, pid, size, set);
  if (written < 0) return -1;
  memset((char*)set + written, 0, size - (size_t)written);
  return 0;
}

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t* set) {
  if (read_affinity(pid, size, set) != 0) return -1;
  const int count = count_in(WIDE_COUNT);
  if (count == 0 || (pid != 0 && pid != getpid()) ||
      CPU_COUNT_S(size, set) != count_in(WIDE_HOME_COUNT) ||
      !is_in_program(__builtin_return_address(0)))
    return 0;
  CPU_ZERO_S(size, set);
  for (int cpu = 0; cpu < count; ++cpu) CPU_SET_S((size_t)cpu, size, set);
  return 0;
}

// A script may pin each worker to one of the CPUs that it was told of. Those that do not exist
// stand for the real ones in turn.
int sched_setaffinity(pid_t pid, size_t size, const cpu_set_t* set) {
  if (syscall(SYS_sched_setaffinity, pid, size, set) == 0) return 0;
  cpu_set_t allowed, folded;
  if (errno != EINVAL || read_affinity(0, sizeof allowed, &allowed) != 0) return -1;
  size_t real[CPU_SETSIZE], reals = 0;
  for (size_t cpu = 0; cpu < CPU_SETSIZE; ++cpu)
    if (CPU_ISSET(cpu, &allowed)) real[reals++] = cpu;
  CPU_ZERO(&folded);
  for (size_t cpu = 0; reals > 0 && cpu < (size_t)count_in(WIDE_COUNT); ++cpu)
    if (CPU_ISSET_S(cpu, size, set)) CPU_SET(real[cpu % reals], &folded);
  return (int)syscall(SYS_sched_setaffinity, pid, sizeof folded, &folded);
}

long sysconf(int name) {
  const bool counts = name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF;
  const int count = counts && is_in_program(__builtin_return_address(0)) ? count_in(WIDE_COUNT) : 0;
  return count > 0 ? count : system_sysconf(name);
}

// For std::thread::hardware_concurrency(), whose caller is in libstdc++.
int get_nprocs(void) {
  const int count = count_in(WIDE_COUNT);
  return count > 0 ? count : (int)system_sysconf(_SC_NPROCESSORS_ONLN);
}

// ninja (util.cc), Rust (available_parallelism) and nproc from 9.8 on count no more CPUs than the
// quota of their control group allows. That quota is home's, so they are not shown the group.
static const char* without_cgroup(const char* path) {
  return strcmp(path, "/proc/self/cgroup") == 0 ? "/dev/null" : path;
}

FILE* fopen(const char* path, const char* mode) { return system_fopen(without_cgroup(path), mode); }
FILE* fopen64(const char* path, const char* mode) {
  return system_fopen(without_cgroup(path), mode);
}

int open64(const char* path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  const bool creates = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
  const mode_t mode = creates ? va_arg(rest, mode_t) : 0;
  va_end(rest);
  return openat(AT_FDCWD, without_cgroup(path), flags, mode);
}

// For each line that it reads, prints a number that a program can get without its home; at the end,
// their sum. The line names the source.
#include <dlfcn.h>
#include <linux/futex.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/select.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static volatile unsigned long handled;
static volatile char is_lost;  // is set from outside, so not in a replay

static void count(int signal) { handled += signal; }

static unsigned long raw_clock(void) {
  struct timespec now;
  syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000UL + now.tv_nsec;
}

// As glibc does from version 2.41 on.
static unsigned long vdso_random(void) {
  long (*draw)(void*, size_t, unsigned, void*, size_t) =
      dlsym(dlopen("linux-vdso.so.1", RTLD_NOW | RTLD_NOLOAD), "__vdso_getrandom");
  unsigned parameters[16] = {0};
  static void* state;
  if (draw != NULL && (draw(NULL, 0, 0, parameters, ~0UL) != 0 || parameters[0] == 0)) _exit(1);
  if (state == NULL && draw != NULL)
    state = mmap(NULL, 4096, (int)parameters[1], (int)parameters[2], -1, 0);
  unsigned long drawn = 0;
  if (draw != NULL)
    draw(&drawn, sizeof drawn, 0, state, parameters[0]);
  else
    syscall(SYS_getrandom, &drawn, sizeof drawn, 0);
  return drawn;
}

static unsigned long time_of_waits(void) {
  const unsigned long began = raw_clock();
  int word = 0;
  struct timeval left = {0, 30000};
  const long result =
      syscall(SYS_futex, &word, FUTEX_WAIT_PRIVATE, 0, &(struct timespec){0, 30000000}) +
      select(0, NULL, NULL, NULL, &left) + usleep(30000);
  return raw_clock() - began + result + left.tv_usec;
}

__attribute__((noinline)) static unsigned long rdrand(void) {
  unsigned long drawn = 0;
  __asm__ volatile("rdrand %0" : "=r"(drawn) : : "cc");
  return drawn;
}

// In a replay it gets a value that is not recorded, and never returns.
static unsigned long go_astray(void) {
  if (!is_lost) handled = __builtin_ia32_rdtsc();
  while (!is_lost) ++handled;
  return 1;
}

static unsigned long read_ahead_of_journal(void) {
  for (int i = 0; i < 1000 && !is_lost; ++i) __asm__ volatile("rdtsc" : : : "rax", "rdx");
  return 1;
}

static unsigned long generated_rdrand(void) {
  static const volatile unsigned char kCode[] = {0x0f, 0xc7, 0xf0, 0xc3};
  unsigned char* const page =
      mmap(NULL, 4096, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  for (size_t i = 0; i < sizeof kCode; ++i) page[i] = kCode[i];
  return ((unsigned (*)(void))page)();
}

static unsigned long input(const char* line) {
  unsigned long sum = 0;
  if (strcmp(line, "clock\n") == 0) return raw_clock();
  while (strcmp(line, "endless rdtsc\n") == 0) __asm__ volatile("rdtsc" : : : "rax", "rdx");
  while (strcmp(line, "endless clock\n") == 0) raw_clock();
  if (strcmp(line, "vdso\n") == 0) return vdso_random();
  if (strcmp(line, "astray\n") == 0) return go_astray();
  if (strcmp(line, "ahead\n") == 0) return read_ahead_of_journal();
  if (strcmp(line, "flag\n") == 0) return (unsigned long)&is_lost;
  if (strcmp(line, "generated\n") == 0) return generated_rdrand();
  if (strcmp(line, "waits\n") == 0) return time_of_waits();
  if (strcmp(line, "rdtsc\n") == 0) return __builtin_ia32_rdtsc();
  if (strcmp(line, "rdrand\n") == 0) return rdrand();
  if (strcmp(line, "raise\n") == 0) return raise(SIGUSR1) == 0 ? handled : 0;
  for (int i = 0; i < 30000; ++i)
    sum += strcmp(line, "many vdso\n") == 0    ? vdso_random()
           : strcmp(line, "many rdtsc\n") == 0 ? __builtin_ia32_rdtsc()
                                               : rdrand();
  return sum;
}

int main(void) {
  // What stops it for the journal is to leave these as they are.
  sigset_t faults;
  sigemptyset(&faults);
  sigaddset(&faults, SIGSEGV);
  sigaddset(&faults, SIGTRAP);
  sigprocmask(SIG_BLOCK, &faults, NULL);
  signal(SIGSEGV, count);
  signal(SIGUSR1, count);
  vdso_random();  // its state can only be mapped at home
  unsigned long sum = 0;
  for (char line[32]; fgets(line, sizeof line, stdin) != NULL; fflush(stdout)) {
    const unsigned long number = input(line);
    sum += number;
    printf("%lu\n", number);
    sigprocmask(SIG_BLOCK, NULL, &faults);
    if (!sigismember(&faults, SIGSEGV) || !sigismember(&faults, SIGTRAP) ||
        signal(SIGSEGV, count) != count)
      return 1;
  }
  printf("%lu\n", sum);
  return 0;
}

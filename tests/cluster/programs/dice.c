// Prints a number of the CPU's generator for each line that it reads, and at the end their sum.
#include <stdio.h>

int main(void) {
  unsigned long sum = 0;
  while (getchar() != EOF) {
    unsigned long drawn = 0;
    __asm__ volatile("rdrand %0" : "=r"(drawn));
    sum += drawn;
    printf("%lu\n", drawn);
    fflush(stdout);
  }
  printf("sum %lu\n", sum);
  return 0;
}
